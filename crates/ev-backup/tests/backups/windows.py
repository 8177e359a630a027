"""Writes the file `disk`: drives C: and D: with NTFS and the registry keys that libguestfs reads, and a damaged ext4."""

import struct
from pathlib import Path
from subprocess import run

MIB = 1 << 20
DISK_ID = 0x12345678
STARTS = [1 * MIB, 17 * MIB, 33 * MIB]


def hive(root):
    cells = bytearray(32)

    def cell(data):
        at, size = len(cells), (len(data) + 11) // 8 * 8
        cells.extend((struct.pack("<i", -size) + data).ljust(size, b"\0"))
        return at

    def value(name, data):
        if isinstance(data, int):
            fields = (0x80000004, data, 4)
        else:
            raw = data if isinstance(data, bytes) else (data + "\0").encode("utf-16-le")
            fields = (len(raw), cell(raw), 3 if raw is data else 1)
        return cell(struct.pack("<2sHIIIHH", b"vk", len(name), *fields, 1, 0) + name.encode())

    def key(name, content):
        keys = [key(*item) for item in content.items() if isinstance(item[1], dict)]
        values = [value(*item) for item in content.items() if not isinstance(item[1], dict)]
        key_list = cell(struct.pack(f"<2sH{len(keys)}Q", b"lf", len(keys), *keys))
        value_list = cell(struct.pack(f"<{len(values)}I", *values))
        fields = (b"nk", 0x20, len(keys), key_list, len(values), value_list, len(name))
        return cell(struct.pack("<2sH16xI4xI4xII28xH2x", *fields) + name.encode())

    first = key("root", root)
    cells.extend(struct.pack("<i", 4096 - len(cells)))
    cells[:12] = struct.pack("<4sII", b"hbin", 0, 4096)
    header = struct.pack("<4sII8xIIIIII", b"regf", 1, 1, 1, 3, 0, 1, first, 4096).ljust(508, b"\0")
    check = 0
    for word in struct.unpack("<127I", header):
        check ^= word
    return (header + struct.pack("<I", check)).ljust(4096, b"\0") + cells.ljust(4096, b"\0")


def shell(script):
    run(["sh", "-ec", script], check=True)


def ntfs(files):
    shell("rm -f part; truncate -s 16M part; mkntfs -qFf part 2>/dev/null; mkdir -p mount; ntfs-3g part mount")
    for name, content in files.items():
        Path("mount", name).parent.mkdir(parents=True, exist_ok=True)
        Path("mount", name).write_bytes(content)
    # ntfs-3g holds a lock until it has written everything.
    shell("umount mount; until ntfs-3g.probe --readwrite part; do sleep 0.1; done")
    return Path("part").read_bytes()


version = {"ProductName": "Windows Server 2022", "CurrentVersion": "6.3"}
system = {
    "Select": {"Current": 1},
    "ControlSet001": {"Services": {"Tcpip": {"Parameters": {"Hostname": "till"}}}},
    "MountedDevices": {f"\\DosDevices\\{letter}:": struct.pack("<IQ", DISK_ID, at) for letter, at in zip("CD", STARTS)},
}
first = {
    "Windows/System32/cmd.exe": Path("/bin/true").read_bytes(),
    "Windows/System32/config/SOFTWARE": hive({"Microsoft": {"Windows NT": {"CurrentVersion": version}}}),
    "Windows/System32/config/SYSTEM": hive(system),
}
second = {"Daten/Büro.xlsx": b"sums", 'Daten/<b>\n!id "': b"", **{f"Many/{number:03}": b"" for number in range(202)}}
parts = ntfs(first) + ntfs(second)
shell("mkfs.ext4 -qF part; debugfs -w -R 'clri <2>' part 2>/dev/null")
table = b"".join(struct.pack("<4xB3xII", 7, at // 512, 16 * MIB // 512) for at in STARTS)
boot = struct.pack("<440xI2x64s2s", DISK_ID, table, b"\x55\xaa")
Path("disk").write_bytes(boot.ljust(MIB, b"\0") + parts + Path("part").read_bytes())
