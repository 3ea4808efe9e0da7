#!/bin/sh
# Becomes qemu for one virtual machine. Runs in the host's folder.
#   vm-boot.sh NETNS TAP MAC KERNEL_OPTIONS
set -eu
net=$1 tap=$2 mac=$3 options=$4

# In place of an initramfs: replays the journal after a power cut. If the guest does that, the NVMe controller of qemu 7.2
# sometimes stops answering. Exit code 1 means that errors were corrected.
e2fsck -p -E journal_only disk.img || [ $? = 1 ]

# In place of a boot loader: the newest kernel on the disk, so that an update counts at the next boot.
# -c skips the allocation bitmaps, as a boot loader does: otherwise debugfs refuses a disk for one wrong checksum.
kernel="$(debugfs -c -R 'ls -p /boot' disk.img | cut -d/ -f6 | grep -E '^vmlinuz-.*-amd64$' | sort -V | tail -n 1)"
rm -f vmlinuz
[ -z "$kernel" ] || debugfs -c -R "dump /boot/$kernel vmlinuz" disk.img
[ -s vmlinuz ] || { echo "debugfs read no kernel from /boot on the disk" >&2; exit 1; }

# cache=unsafe: what the guest has sent to its disk is in this machine's page cache, and outlives qemu. What is only in
# the guest's page cache is lost when qemu is killed.
# Nehalem: x86-64-v2. Emulated AVX is slower than the plain code that programs run without it.
exec nsenter --net="$net" qemu-system-x86_64 -nodefaults -no-user-config -display none -no-reboot \
    -machine q35 -accel tcg -cpu Nehalem -smp 1 -m 3G -serial stdio \
    -drive file=disk.img,format=raw,if=none,id=disk,cache=unsafe -device nvme,drive=disk,serial=lab \
    -netdev "tap,id=net,ifname=$tap,script=no,downscript=no" -device "virtio-net-pci,netdev=net,mac=$mac,romfile=" \
    -device virtio-rng-pci -kernel vmlinuz \
    -append "root=/dev/nvme0n1 rootwait rw console=ttyS0 quiet panic=-1 net.ifnames=0 mitigations=off $options"
