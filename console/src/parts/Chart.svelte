<!-- A small chart over time, with its newest value as text. -->
<script lang="ts">
  import type uPlot from "uplot";
  import "uplot/dist/uPlot.min.css";
  import { tick } from "../words/amounts";

  type Values = (number | null)[];
  const { title, unit, time, lines, now }: { title: string; unit: string; time: number[]; lines: [string, Values][]; now: number | null } = $props();
  const HEIGHT = 130;
  const COLOURS = ["--good", "--text-3"];

  let place = $state<HTMLElement>();
  let width = $state(0);
  let plot: uPlot | undefined;
  let Plot = $state.raw<typeof uPlot>();
  let isMissing = $state(false);
  // The library is slow to start, so the first page does not wait for it. Its file comes from the host that served this page, which can be dead.
  import("uplot").then(
    (library) => (Plot = library.default),
    () => (isMissing = true),
  );

  const colour = (name: string) => getComputedStyle(document.documentElement).getPropertyValue(name).trim();

  /** Values between two gaps. No line leads to them, so they are drawn as points. */
  function alone(plot: uPlot, line: number): number[] {
    const values = plot.data[line] as Values;
    return values.flatMap((value, place) => (value !== null && values[place - 1] == null && values[place + 1] == null ? [place] : []));
  }

  function draw(Plot: typeof uPlot, target: HTMLElement): uPlot {
    // A canvas knows neither variables nor `light-dark()`, so the browser is asked for the colour that it shows.
    const probe = target.appendChild(document.createElement("i"));
    const shown = (name: string) => ((probe.style.color = colour(name)), getComputedStyle(probe).color);
    const [text, hair, strokes] = [shown("--text-3"), shown("--hair"), COLOURS.map(shown)];
    probe.remove();
    const font = `12px ${getComputedStyle(target).fontFamily}`;
    const axis = { stroke: text, font, grid: { stroke: hair, width: 1 }, ticks: { show: false } };
    return new Plot(
      {
        width,
        height: HEIGHT,
        cursor: { show: false },
        legend: { show: false },
        scales: { y: { range: (_, __, max) => [0, Math.max(1, max * 1.15)] } },
        axes: [
          { ...axis, size: 24, space: 90, grid: { show: false }, values: (_, times, __, ___, apart) => times.map((at) => tick(at * 1000, apart * 1000)) },
          { ...axis, size: 46, space: 34 },
        ],
        series: [{}, ...lines.map((_, place) => ({ stroke: strokes[place] ?? text, width: place === 0 ? 1.6 : 1, points: { show: false, filter: alone } }))],
      },
      [[], ...lines.map(() => [])],
      target,
    );
  }

  $effect(() => {
    if (!Plot || !place || width === 0) return;
    plot ??= draw(Plot, place);
    plot.setSize({ width, height: HEIGHT });
  });
  $effect(() => {
    if (Plot && width) plot?.setData([time, ...lines.map(([, values]) => values)]);
  });
  $effect(() => () => plot?.destroy());
</script>

<figure class="panel">
  <figcaption><b>{title}</b> <small>{unit}</small><output>{now === null ? "–" : now < 100 ? now.toFixed(now < 1 ? 2 : 1) : Math.round(now)}</output></figcaption>
  {#if lines.length > 1}
    <p>{#each lines as [name], place (name)}<span><i class={{ second: place > 0 }}></i>{name}</span>{/each}</p>
  {/if}
  {#if isMissing}
    <p>The chart could not be loaded. Open this page again, on a host that answers.</p>
  {:else}
    <div bind:this={place} bind:clientWidth={width}></div>
  {/if}
</figure>

<style>
  figure {
    min-width: 0;
  }
  output {
    float: right;
    font-weight: 650;
  }
  p {
    display: flex;
    gap: 14px;
    font-size: 13px;
    color: var(--text-3);
  }
  i {
    display: inline-block;
    width: 11px;
    height: 3px;
    margin-right: 5px;
    vertical-align: 3px;
    background: var(--good);
  }
  .second {
    background: var(--text-3);
  }
  div {
    margin-top: 6px;
    height: 130px;
  }
</style>
