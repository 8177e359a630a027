# Makes the emulated machine a host on which the lab can run, runs /io/job.sh, and switches the machine off.
# /io/settings.sh sets CHECKOUT, TARGET and MODULES.
set -e
. /io/settings.sh
export PATH=/usr/sbin:/usr/bin HOME=/tmp EV_TEST_EMULATED_MACHINE=1
mkdir -p /proc /sys /dev /run /tmp /mnt /var/tmp /var/lib
chmod 755 /
mount -t proc proc /proc
mount -t sysfs sys /sys
mount -t cgroup2 cgroup /sys/fs/cgroup
mount -t devtmpfs dev /dev
mkdir /dev/pts /dev/shm
mount -t devpts pts /dev/pts
for folder in /dev/shm /run /tmp; do mount -t tmpfs tmpfs $folder; done
ln -s /proc/self/fd /dev/fd
ln -s fd/0 /dev/stdin
ln -s fd/1 /dev/stdout
ln -s fd/2 /dev/stderr
mount /dev/vda /var/tmp
mkdir -p "$CHECKOUT"
mount -t 9p -o trans=virtio,msize=512000,ro,cache=loose checkout "$CHECKOUT"
mkdir -p "$TARGET"
mount -t 9p -o trans=virtio,msize=512000,ro,cache=loose target "$TARGET"
mkdir -p /lib/modules
ln -sfn "$MODULES" "/lib/modules/$(uname -r)"
modprobe --all kvm_amd tun loop fuse
groupadd --force kvm
chgrp kvm /dev/kvm
chmod 660 /dev/kvm
ip link set lo up
stty --file /dev/ttyS1 raw
# This hangs if the timer of a processor is dead.
for processor in 0 1 2; do taskset --cpu-list $processor sleep 0.01; done
# One KVM guest always exists, so Linux does not patch its scheduler while the job runs (ADR 57). 0xAE01 is KVM_CREATE_VM.
mkfifo /run/kvm-held
perl -e 'open K, "+<", "/dev/kvm" and ioctl K, 0xAE01, 0 and print "held\n"; close STDOUT; sleep' >/run/kvm-held &
grep -q held /run/kvm-held
: >/io/booted
status=0
# No guest may run on the first processor: the emulator damages its state for AMD-V (ADR 57).
taskset --cpu-list 1,2 bash /io/job.sh </dev/null >/dev/ttyS1 2>&1 || status=$?
echo $status >/io/status
# Setting the port waits until its output has left.
stty --file /dev/ttyS1 drain raw
echo b >/proc/sysrq-trigger
