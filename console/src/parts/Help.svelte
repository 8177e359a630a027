<!-- A link to a section of the manual, such as `backups#restore`, on the host that answers. The build checks each one. -->
<script lang="ts">
  import { connection } from "../live/connection.svelte";

  const { help }: { help: string } = $props();
</script>

<a href="{connection.address}/manual/user/{help.replace(/#|$/, '.html$&')}" target="_blank">Help</a>
