# Starts Debian in the namespaces that this shell is in, with systemd as the first process.
# $1: the installed system, which stays as it is. $2: where this machine keeps its changes. $3: its name. $4, $5: its state and run folders.
# $6: a folder that it finds at the same place.
# The log shows each command, so that its last line names the one that has failed.
set -ex
export PATH=/usr/sbin:/usr/bin:/sbin:/bin
root=$2/root
mkdir -p "$root" "$2/changes" "$2/work"
mount -t overlay overlay -o "lowerdir=$1,upperdir=$2/changes,workdir=$2/work" "$root"
echo "$3" > "$root/etc/hostname"
mkdir -p "$root/var/lib/evenkeel" "$root$6"
mount --rbind "$4" "$root/var/lib/evenkeel"
mount --bind "$6" "$root$6"
cd "$root"
mount -t proc proc proc
# systemd must not change the kernel's settings, which the machine around it has too. Only those of the network are this machine's own.
mount --bind proc/sys/net proc/sys/net
mount --rbind proc/sys proc/sys
mount -o remount,bind,ro proc/sys
mount -t sysfs sysfs sys
mount -o remount,bind,ro sys
mount -t cgroup2 cgroup2 sys/fs/cgroup
mount -t tmpfs -o mode=755 tmpfs run
# As after any boot.
find "$5" -mindepth 1 -delete
mkdir run/evenkeel
mount --bind "$5" run/evenkeel
mount -t tmpfs -o mode=755 tmpfs dev
mkdir dev/pts dev/shm dev/net
mount -t devpts -o newinstance,ptmxmode=0666 devpts dev/pts
ln -s pts/ptmx /proc/self/fd dev
for device in null zero full random urandom tty kvm userfaultfd net/tun; do
	if [ -e "/dev/$device" ]; then
		touch "dev/$device"
		mount --bind "/dev/$device" "dev/$device"
	fi
done
pivot_root . mnt
# So systemd leaves alone what belongs to the machine around it.
export container=lab
exec chroot . sh -c 'umount --lazy /mnt && exec /lib/systemd/systemd'
