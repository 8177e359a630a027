<!-- Makes a VM: from an installation CD, from disk images of another system, from a disk that a host has already, or with a kernel of its own. -->
<script lang="ts">
  import { act } from "../api/act.svelte";
  import { api, ask, Refusal } from "../api/client";
  import { faultOfCloud, newMac, NO_CLOUD, seedOf } from "../api/cloud";
  import { NEW_DISK, placesOfDisk, unconfirmed } from "../api/disks";
  import { faultOfFiles, hardwareOf, isExported, toSend } from "../api/exported";
  import { chosenCd, chosenFile } from "../api/library";
  import { isName, NAME_RULE } from "../api/names";
  import { forgetUnfinished } from "../api/unfinished";
  import { Transfer } from "../api/transfer.svelte";
  import { hostOfUnfinished, toDisks, type Progress } from "../api/upload";
  import type { DescribedVm, Devices, VmCreate } from "../api/types";
  import { protect } from "../api/vms";
  import { connection } from "../live/connection.svelte";
  import CdFields from "../parts/CdFields.svelte";
  import CloudFields from "../parts/CloudFields.svelte";
  import Described from "../parts/Described.svelte";
  import DiskPlaces from "../parts/DiskPlaces.svelte";
  import Form from "../parts/Form.svelte";
  import ImageOrder from "../parts/ImageOrder.svelte";
  import Sending from "../parts/Sending.svelte";
  import SizeField from "../parts/SizeField.svelte";
  import { lacks } from "../rights";
  import { router, to } from "../router.svelte";
  import { bytesOf } from "../api/sizes";
  import { LEVELS } from "../words/levels";
  import { DISK_BUSES, NIC_MODELS, type DiskBus } from "../words/vm";

  const DRAFT = "evenkeel.new-vm";
  /** What is entered stays when the page is loaded again. Files can't be kept by a page. */
  const empty = { name: "", from: "cd", cd: "", vcpus: null as number | null, memory: "" as number | string, disk: 20 as number | string, network: null as string | null, level: 2, uefi: false, windows: false, drivers: "", start: true, command: "", host: "", order: null as number | null, mac: "", others: [] as string[], further: [] as (number | string)[], emptyDisk: { ...NEW_DISK }, fullDisk: { ...NEW_DISK }, bus: "" as DiskBus | "", nic: "" as Devices["nic_model"] | "", guard: "", watchdog: false, keepsMacs: false, configuration: "", cloud: { ...NO_CLOUD } };

  const store = connection.store;
  let entered = $state({ ...empty, ...(JSON.parse(sessionStorage.getItem(DRAFT) ?? "{}") as Partial<typeof empty>) });
  if (router.chosen("from")) entered.from = router.chosen("from");
  /** Fields that the person has not filled get the defaults of the host. */
  async function withDefaults() {
    const usual = await ask(api().GET("/v1/vm-defaults"));
    entered.memory ||= usual.memory_mib / 1024;
    return { vcpus: (entered.vcpus ??= usual.vcpus), start_order: (entered.order ??= usual.start_order) };
  }
  // Sending the form asks again, and shows an error.
  withDefaults().catch(() => undefined);
  let files = $state.raw<FileList | null>(null);
  /** The same files, in the order of the VM's disks. */
  let images = $derived([...(files ?? [])]);
  let ramDisk = $state.raw<FileList | null>(null);
  let drivers = $state.raw<FileList | null>(null);
  const transfer = new Transfer();
  let settings = $state.raw<FileList | null>(null);
  /** What the host has found in these files. The person reads it before the VM is created. */
  let found = $state.raw<{ files: FileList | null; vm: DescribedVm } | null>(null);
  const described = $derived(found?.files === files ? found.vm : null);

  const networks = $derived(store.pool?.networks ?? []);
  /** The pool's only network, until the person chooses. */
  const network = $derived(entered.network ?? (networks.length === 1 ? (networks[0]?.name ?? "") : ""));
  const taken = $derived(store.vms.some((vm) => vm.name === entered.name.trim()));
  const wrongName = $derived(entered.name && !isName(entered.name) ? NAME_RULE : taken ? `There is a VM named ${entered.name} already.` : "");
  const isImage = $derived(entered.from === "image");
  /** A disk of a host has the system already. */
  const isOnHost = $derived(entered.from === "host");
  /** New and existing disks have separate fields. Otherwise a hidden field could still name a disk that may be overwritten. */
  const place = $derived(isOnHost ? entered.fullDisk : entered.emptyDisk);
  const off = $derived(lacks("administrator") || wrongName || (isImage ? "" : unconfirmed(place)));
  const hasHardware = $derived(isImage && isExported(images));

  // After the page was loaded again, the person must confirm once more that data can be lost.
  $effect(() => sessionStorage.setItem(DRAFT, JSON.stringify(entered, (key, value: unknown) => (key === "typed" ? "" : value))));

  async function create() {
    const sent = isImage ? toSend(images) : [];
    const fault = isImage ? (faultOfFiles(images) ?? faultOfCloud(entered.cloud)) : null;
    if (fault) throw new Refusal(fault);
    const { name, uefi, windows, start } = entered;
    const common = { name, ...(await withDefaults()), memory_mib: (await bytesOf(entered.memory)) / 1024 ** 2, uefi, windows, start, ...devices() };
    const mac = entered.mac || (isImage && entered.cloud.address ? newMac() : null);
    const seed = isImage ? seedOf(name.trim(), mac ?? "", entered.cloud, settings?.[0]) : null;
    const nics = [...(network ? [{ network, mac }] : []), ...entered.others.map((network) => ({ network }))];
    const further = await Promise.all(entered.further.map(async (size) => ({ size_bytes: await bytesOf(size) })));
    const first = isOnHost || hasHardware ? 0 : await bytesOf(entered.disk);
    const body = await transfer.make(async (tell, signal): Promise<VmCreate | null> => {
      const driver_cd = windows && !hasHardware ? await chosenCd(drivers, entered.drivers, tell, signal) : null;
      if (sent.length) {
        // The host checks the settings before the large files are sent.
        const home = hasHardware ? "" : entered.host;
        const seeds = await toDisks(seed && !hasHardware ? [seed] : [], home || hostOfUnfinished(sent[0]), tell, signal);
        const converted = await toDisks(sent, seeds[0]?.host ?? home, tell, signal, hasHardware ? entered.configuration.trim() : "");
        const from = { driver_cd, host: converted[0]?.host ?? null, boot: { from: "disk" } } as const;
        const exported = converted[0]?.vm;
        if (exported && !described) {
          found = { files, vm: exported };
          return null;
        }
        if (exported) {
          const known = networks.map((one) => one.name);
          return { ...common, ...from, ...hardwareOf(exported, known, network, entered.keepsMacs), start_order: exported.start_order ?? common.start_order };
        }
        // Only the first disk can be larger than its image.
        const disks = converted.map(({ id, size_bytes }, number) => ({ size_bytes: number ? size_bytes : Math.max(size_bytes, first), image: id }));
        return { ...common, ...from, nics, disks: [...disks, ...further, ...seeds.map(({ id, size_bytes }) => ({ size_bytes, image: id }))] };
      }
      const places = placesOfDisk(place, isOnHost);
      // An existing disk keeps its size, and the VM first runs on the host that has this disk.
      const disks = [{ size_bytes: first, places }, ...further.map((disk) => ({ ...disk, places: { storage: places.storage } }))];
      return { ...common, nics, driver_cd, host: isOnHost ? null : entered.host || null, boot: await boot(tell, signal), disks };
    });
    if (!body) return;
    const vm = await ask(api().POST("/v1/vms", { body }));
    [...sent, ...(seed ? [seed] : [])].forEach(forgetUnfinished);
    sessionStorage.removeItem(DRAFT);
    const level = entered.level;
    let next = to("vms", vm.name);
    const jobs = [vm.job];
    try {
      if (level > 0) jobs.push((await act(() => protect(vm, level))).job);
    } catch (error) {
      if (!(error instanceof Refusal)) throw error;
      // The VM is there. That page says which levels are possible, and why not.
      next = to("vms", vm.name, "protect");
    }
    location.hash = next;
    return { jobs };
  }
  /** Leaves out what was not chosen, because a pool master of an earlier version does not know it. */
  function devices(): Pick<VmCreate, "nic_model" | "extras"> {
    const guard = entered.uefi ? entered.guard : "";
    const extras = { disk_bus: entered.bus || null, secure_boot: guard === "both", tpm: guard !== "", watchdog: entered.watchdog };
    return { nic_model: entered.nic || null, ...(Object.values(extras).some(Boolean) && { extras }) };
  }
  async function boot(tell: Progress, signal: AbortSignal): Promise<VmCreate["boot"]> {
    if (isOnHost) return { from: "disk" };
    if (entered.from === "cd") {
      const iso = await chosenCd(files, entered.cd, tell, signal);
      return iso ? { from: "iso", iso } : { from: "disk" };
    }
    const kernel = await chosenFile(files, "", tell, signal);
    if (!kernel) return { from: "disk" };
    return { from: "kernel", kernel, initrd: await chosenFile(ramDisk, "", tell, signal), command_line: entered.command };
  }
</script>

<p class="back"><a href={to("vms")}>Virtual machines</a></p>
<h1>Create a VM</h1>
  <Form button={hasHardware && !described ? "Send, and show what the VM gets" : entered.start ? "Create and start" : "Create"} send={create} {off}>
    <label>Name <input required autocomplete="off" aria-invalid={wrongName !== ""} bind:value={entered.name} /></label>
    <label>
      System
      <select bind:value={entered.from}>
        <option value="cd">is installed from a CD</option>
        <option value="image">comes with a disk image</option>
        <option value="host">is on a disk of a host already</option>
        <option value="kernel">boots a Linux kernel directly</option>
      </select>
    </label>
    {#if entered.from === "cd"}
      <CdFields bind:hash={entered.cd} bind:files />
    {:else if entered.from === "kernel"}
      <label>Kernel of this machine <input type="file" required bind:files /></label>
      <label>Its initial RAM disk <input type="file" bind:files={ramDisk} /></label>
      <label>Its command line <input placeholder="console=ttyS0" bind:value={entered.command} /></label>
    {:else if isOnHost}
      <DiskPlaces hasData bind:fields={entered.fullDisk} />
    {:else}
      <label>Disk images of this machine <input type="file" multiple required bind:files /><small>qcow2, raw, VMDK, VDI, VHD or VHDX. Or an exported VM: an OVA or XVA file, or an OVF or .vmx file with its disks</small></label>
      {#if images.length > 1 && !hasHardware}<ImageOrder {images} change={(order) => (images = order)} />{/if}
    {/if}
    {#if hasHardware}
      <p class="quiet">The VM gets the hardware that it had when it was exported. It is connected to the networks of the same names.</p>
      <label>Configuration <input bind:value={entered.configuration} oninput={() => (found = null)} /><small>For an appliance in several sizes. Empty: its default size</small></label>
      <label>MAC addresses <select bind:value={entered.keepsMacs}><option value={false}>new ones</option><option value={true}>those that it had</option></select>{#if entered.keepsMacs}<small>The old VM must not run any more</small>{/if}</label>
    {:else}
      <label>Processors <input type="number" min="1" max="64" required bind:value={entered.vcpus} /></label>
      <label>Memory in GiB <SizeField bind:value={entered.memory} /></label>
      {#if !isOnHost}<label>Disk in GiB <SizeField bind:value={entered.disk} /><small>Takes room only as it fills</small></label>{/if}
    {/if}
    <label>{hasHardware ? "In place of networks that this pool lacks" : "Network"} <select bind:value={() => network, (name) => (entered.network = name)}><option value="">none</option>{#each networks as one (one.uuid)}<option>{one.name}</option>{/each}</select></label>
    <label>Protection <select bind:value={entered.level}>{#each LEVELS as { level, name } (level)}<option value={level}>{level ? `Level ${level}: ${name}` : "Not protected"}</option>{/each}</select><small>Can be changed at any time</small></label>
    {#if !hasHardware}
      <label>
        Devices for
        <!-- Windows can be installed with UEFI from each of its CDs. An installed system needs the firmware that it was installed with. -->
        <select bind:value={() => entered.windows, (windows) => Object.assign(entered, { windows, uefi: isImage || isOnHost ? entered.uefi : windows })}>
          <option value={false}>Linux</option>
          <option value={true}>Windows</option>
        </select>
        <small>Can’t be changed later</small>
      </label>
      {#if entered.windows}
        <CdFields what="CD with drivers" bind:hash={entered.drivers} bind:files={drivers} />
      {/if}
      <label>Firmware <select bind:value={entered.uefi}><option value={false}>BIOS</option><option value={true}>UEFI</option></select></label>
      {#if entered.uefi}
        <label>TPM <select bind:value={entered.guard}><option value="">none</option><option value="tpm">a TPM</option><option value="both">a TPM and Secure Boot</option></select><small>Windows 11 needs both</small></label>
      {/if}
    {/if}
    <label>Then <select bind:value={entered.start}><option value={true}>start it</option><option value={false}>leave it shut down</option></select></label>
    {#if !hasHardware}
      <details>
        <summary>More</summary>
        <div>
          {#if !isOnHost}
            <label>Runs first on <select bind:value={entered.host}><option value="">a host that the pool chooses</option>{#each store.hosts as host (host.id)}<option value={host.name}>{host.name}</option>{/each}</select></label>
            {#if !isImage}<DiskPlaces bind:fields={entered.emptyDisk} />{/if}
          {/if}
          <label>Start order <input type="number" min="0" bind:value={entered.order} /><small>VMs with a lower number start earlier</small></label>
          <label>Further disks <input type="number" min="0" max="15" bind:value={() => entered.further.length, (count) => (entered.further = Array.from({ length: Math.min(count, 15) }, (_, place) => entered.further[place] ?? entered.disk))} /></label>
          {#each entered.further as _, place (place)}<label>Size of disk {place + 1} in GiB <SizeField bind:value={entered.further[place]!} /></label>{/each}
          <label>Controller of the disks <select bind:value={entered.bus}><option value="">the usual one</option>{#each Object.entries(DISK_BUSES) as [kind, name] (kind)}<option value={kind}>{name}</option>{/each}</select><small>Windows XP and Server 2003 need IDE</small></label>
          <label>Kind of adapters <select bind:value={entered.nic}><option value="">the usual one</option>{#each Object.entries(NIC_MODELS) as [kind, name] (kind)}<option value={kind}>{name}</option>{/each}</select><small>Windows XP needs Realtek</small></label>
          <label>Watchdog <select bind:value={entered.watchdog}><option value={false}>none</option><option value={true}>restarts a guest that hangs</option></select></label>
          <label>MAC address <input placeholder="52:54:00:12:34:56" bind:value={entered.mac} /><small>Empty: the pool chooses one</small></label>
          {#if networks.length > 1}
            <label>Also connected to <select multiple bind:value={entered.others}>{#each networks as one (one.uuid)}<option>{one.name}</option>{/each}</select></label>
          {/if}
        </div>
      </details>
      {#if isImage}<details><summary>For a cloud image</summary><div><CloudFields bind:fields={entered.cloud} bind:settings /></div></details>{/if}
    {/if}
    {#if described}<Described vm={described} />{/if}
  </Form>
<Sending {transfer} />

<style>
  h1 {
    margin-bottom: 16px;
  }
  details {
    grid-column: 1 / -1;
  }
  summary {
    min-height: 24px;
    cursor: pointer;
  }
  details div {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(210px, 1fr));
    gap: 14px;
    margin-top: 10px;
  }
</style>
