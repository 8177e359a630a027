# Gives each of two hosts an iSCSI volume with two paths, as /dev/mapper/h1 and h2. Only for the emulated machine.
# $0: the unpacked packages. $1: the manual's multipath.conf. $2: the manual's commands.
tar -C "$0" --exclude=./usr/share -c . | tar -C / --keep-directory-symlink --no-overwrite-dir -x
mkdir -p /run/lock /var/lib/iscsi
ln -sfn /run /var/run
modprobe --all sd_mod iscsi_tcp dm_multipath dm_service_time
ip netns add san
ip netns exec san tgtd >/dev/null 2>&1
for path in 5 6 7 8; do
	ip link add path$path type veth peer name path$path netns san
	ip address add 10.0.$path.2/24 dev path$path
	ip -n san address add 10.0.$path.1/24 dev path$path
	ip link set path$path up
	ip -n san link set path$path up
done
names=
for host in 1 2; do
	truncate --size=$((host == 1 ? 256 : 8192))M /var/tmp/volume$host
	tgtadm --mode target --op new --tid $host --targetname iqn.2027-01.example:h$host
	tgtadm --mode logicalunit --op new --tid $host --lun 1 --backing-store /var/tmp/volume$host
	for path in $((3 + 2 * host)) $((4 + 2 * host)); do
		tgtadm --mode target --op bind --tid $host --initiator-address 10.0.$path.2
	done
	names="$names multipath {\n wwid 360000000000000000e000000000${host}0001\n alias h$host\n }\n"
done
printf "%s\nmultipaths {\n$names}\n" "$1" >/etc/multipath.conf
echo InitiatorName=iqn.2027-01.example:lab >/etc/iscsi/initiatorname.iscsi
/lib/systemd/systemd-udevd --daemon >/dev/null 2>&1
iscsid --foreground >/io/iscsid.log 2>&1 &
multipathd -d >/io/multipathd.log 2>&1 &
until ss --unix --listening | grep -q ISCSIADM; do sleep 0.1; done
sh -ec "$2"
timeout 30 sh -c 'until test -b /dev/mapper/h1 -a -b /dev/mapper/h2; do sleep 0.3; done'
udevadm settle
multipath -ll
mkfs.xfs -q -K /dev/mapper/h2
mkdir /san
mount /dev/mapper/h2 /san
