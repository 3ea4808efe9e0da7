#!/bin/sh
# Makes the disk of a virtual machine, and the keys with which commands reach it. Runs in the host's folder, where
# disk/upper has the files that differ between hosts.
#   vm-disk.sh TREE ADDRESS GATEWAY SIZE
set -eu
tree=$1 address=$2 gateway=$3 size=$4
umask 022

rm -rf disk/copy disk.img key key.pub
cp -a "$tree" disk/copy
cp -a --remove-destination disk/upper/. disk/copy
root=disk/copy

ssh-keygen -q -t ed25519 -N '' -C lab -f key
ssh-keygen -q -t ed25519 -N '' -C lab -f $root/etc/ssh/ssh_host_ed25519_key
install -D -m 600 key.pub $root/root/.ssh/authorized_keys
echo "$address $(cat $root/etc/ssh/ssh_host_ed25519_key.pub)" >known_hosts
printf 'HostKey /etc/ssh/ssh_host_ed25519_key\nLoginGraceTime 0\n' >$root/etc/ssh/sshd_config.d/lab.conf
# One connection carries all commands: a login takes seconds under emulation.
cat >ssh_config <<END
HostName $address
User root
IdentityFile key
IdentitiesOnly yes
IdentityAgent none
UserKnownHostsFile known_hosts
StrictHostKeyChecking yes
BatchMode yes
LogLevel ERROR
ConnectTimeout 60
KexAlgorithms curve25519-sha256
ControlMaster auto
ControlPath ssh.sock
ControlPersist yes
END

printf '[Match]\nName=eth0\n[Network]\nAddress=%s/24\nGateway=%s\n' "$address" "$gateway" >$root/etc/systemd/network/lab.network
echo '/dev/nvme0n1 / ext4 defaults 0 0' >$root/etc/fstab
# They only make each boot slower.
for unit in e2scrub_reap.service getty@tty1.service getty-static.service serial-getty@ttyS0.service; do
    ln -sf /dev/null $root/etc/systemd/system/$unit
done

contexts=/etc/selinux/default/contexts/files/file_contexts
if [ -e $root$contexts ]; then
    unshare --mount --root=$root --mount-proc setfiles -F -m -e /proc $contexts /
fi

mke2fs -q -t ext4 -E lazy_itable_init=0,assume_storage_prezeroed=1 -d $root disk.img "$size"
rm -rf disk/copy
