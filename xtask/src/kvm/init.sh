#!/bin/busybox sh
# The first program of the emulated machine. It builds a root from the folders that QEMU shares, and starts boot.sh there.
set -e
/bin/busybox --install -s /bin
mount -t proc proc /proc
mount -t devtmpfs dev /dev
for module in /modules/*; do insmod "$module"; done
share() {
    mkdir -p "$2"
    mount -t 9p -o "trans=virtio,msize=512000$3" "$1" "$2"
}
mount -t tmpfs root /new
# Changes to these two stay in the machine's memory.
for name in usr etc; do
    share $name /lower/$name ,ro,cache=loose
    mkdir -p /new/$name /upper/$name /overlay/$name
    mount -t overlay $name -o lowerdir=/lower/$name,upperdir=/upper/$name,workdir=/overlay/$name /new/$name
done
for link in bin sbin lib lib64; do ln -s usr/$link /new/$link; done
share io /new/io ""
exec switch_root /new /bin/bash /io/boot.sh
