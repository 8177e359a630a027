// Adds the search to a page of the manual. The text needs no script.
import { mount } from "svelte";
import "../base.css";
import "../theme";
import "./manual.css";
import Search from "./Search.svelte";

const target = document.getElementById("search");
if (target) mount(Search, { target });
