#!/bin/sh
# Fills the present folder with debian.iso, which has Debian's installer, and with the files that it fetches.
# $1 is the disk image of a Debian system. $2 is the address that serves the files, and gets the installer's log.
#
# The installer asks for the host name, and sets up the network. Its later steps are packages of their own (udebs), which not
# every package cache serves. So a script takes their place, and copies the prepared system to the disk.
set -eu
mkdir -p work/cd work/more mirror
cd work
unpack() {
	apt-get --quiet -o APT::Sandbox::User=root download "$@"
	for package in *.deb; do dpkg-deb --extract "$package" . && rm "$package"; done
}
unpack debian-installer-12-netboot-amd64 isolinux
installer=usr/lib/debian-installer/images/12/amd64/text/debian-installer/amd64
unpack "linux-image-$(zcat $installer/initrd.gz | cpio --quiet --list | sed -n 's|^lib/modules/\([^/]*\)$|\1|p')"
for module in virtio_blk ext4 jbd2 mbcache crc16 crc32c_generic; do cp --parents "$(find lib/modules -name $module.ko)" more; done

qemu-img convert -O raw "$1" disk
split --bytes 16M --numeric-suffixes=1000 --suffix-length 4 disk ../mirror/
for part in ../mirror/*; do ! cmp --quiet --bytes 16M "$part" /dev/zero || rm "$part"; done
# After each write, udev opens the partitions. Linux reads the partition table again only while none is open.
cat >more/copy <<END
trap 'logger the copy has failed' EXIT
depmod
modprobe -a virtio_blk crc32c_generic ext4
for part in $(ls ../mirror | xargs); do
	wget -q -O /part http://$2/\$part
	dd if=/part of=/dev/vda bs=16M seek=\$((part - 1000))
done
sync
udevadm settle
blockdev --rereadpt /dev/vda
udevadm settle
mount -t ext4 /dev/vda2 /mnt
debconf-get netcfg/get_hostname >/mnt/etc/hostname
rm /mnt/etc/systemd/system/getty@tty1.service
echo root:Secret-1 | chroot /mnt /usr/sbin/chpasswd
umount /mnt
trap - EXIT
logger the system is copied
reboot
sleep 600
END
echo 'd-i preseed/early_command string sh -e /copy' >../mirror/answers
cat >more/preseed.cfg <<END
d-i debian-installer/locale string en_US
d-i keyboard-configuration/xkb-keymap select us
d-i netcfg/disable_autoconfig boolean true
d-i netcfg/get_ipaddress string 10.10.3.20
d-i netcfg/get_netmask string 255.255.255.0
d-i netcfg/get_gateway string none
d-i netcfg/get_nameservers string 127.0.0.1
d-i netcfg/confirm_static boolean true
d-i preseed/url string http://$2/answers
END

cp $installer/linux $installer/initrd.gz usr/lib/ISOLINUX/isolinux.bin /usr/lib/syslinux/modules/bios/ldlinux.c32 cd
(cd more && find . | cpio --quiet --create --format newc) | gzip >>cd/initrd.gz
cat >cd/isolinux.cfg <<END
default none
prompt 1
label install
kernel linux
append initrd=initrd.gz fb=false log_host=$2 mitigations=off no_timer_check
END
xorrisofs -quiet -o ../debian.iso -b isolinux.bin -no-emul-boot -boot-load-size 4 -boot-info-table cd
cd ..
rm -r work
