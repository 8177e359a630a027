// For tests: objects of a pool, of which each test changes what it is about.
import type { Host, Outlook, PoolObject, Vm } from "../api/types";

export function vm(change: Partial<Vm> = {}): Vm {
  return {
    uuid: `uuid of ${change.name ?? "till"}`,
    name: "till",
    number: 1,
    level: 2,
    power: "running",
    desired: "running",
    health: "good",
    active: "alpha",
    standby: "beta",
    memory: null,
    moving_to: null,
    level3: null,
    hosts: ["alpha", "beta"],
    generation: 1,
    vcpus: 1,
    memory_mib: 512,
    firmware: "bios",
    machine: "pc-q35-7.2",
    cpu_model: "host",
    next_cpu_model: null,
    better_cpu_model: null,
    boot: { from: "disk" },
    next_boot: null,
    windows: false,
    devices: { nic_model: "virtio", driver_cd: null, certificates_2023: false, extras: NO_EXTRAS },
    note: "",
    inside: { addresses: [], system: null, file_systems: [] },
    next_devices: null,
    next_size: null,
    accelerator: "kvm",
    disks: [],
    removed_disks: [],
    nics: [],
    start_order: 0,
    labels: [],
    last_backup: null,
    backup_state: "none",
    boot_proof: "never",
    last_proven_boot: null,
    troubles: [],
    ...change,
  };
}

export function host(name: string, change: Partial<Host> = {}): Host {
  return {
    id: 1,
    drives: null,
    supply: "unwatched",
    sensors: [],
    name,
    state: "online",
    master: false,
    votes: true,
    api_address: "192.0.2.1:7411",
    addresses: [],
    cpu: "a processor",
    cpus: 8,
    memory_mib: 65_536,
    qemu_version: "10.0",
    accelerator: "kvm",
    paths: [],
    troubles: [],
    snmp_engine: "",
    vms: [],
    maintenance: null,
    ...change,
  };
}

export function pool(change: Partial<PoolObject> = {}): PoolObject {
  return {
    uuid: "uuid of plant",
    versions: [],
    name: "plant",
    master: "alpha",
    members: [],
    networks: [],
    vms: 0,
    survives: "the loss of either host, or of the quorum server",
    forecast: [],
    network_forecast: [],
    all_hosts_lost: [],
    isolation: null,
    alerts: [],
    fingerprint: "",
    authority_certificate: "",
    ...change,
  };
}

export function outlook(name: string, fate: Outlook["fate"], change: Partial<Outlook> = {}): Outlook {
  return { vm: `uuid of ${name}`, name, fate, why: "a reason", until: null, less_than_promised: false, cut_off: false, ...change };
}

export const NO_EXTRAS = { disk_bus: null, secure_boot: false, tpm: false, watchdog: false };
