#!/bin/sh
# Called by dpkg as "configure [VERSION OF BEFORE]", by rpm with the number of installed
# versions. No service is started or restarted: that is for people, one host after the other.
set -e
case "$1:$2" in
configure: | 1:) first=yes ;;
configure:* | 2:) first=no ;;
*) exit 0 ;;
esac
root=${DPKG_ROOT:-/}

systemd-sysusers --root="$root" ashlar.conf
journalctl --root="$root" --update-catalog || echo "ashlar: journalctl -x does not explain our messages until 'journalctl --update-catalog' has run."

if [ $first = yes ]; then
	# A service starts only where its file is in /etc/ashlar.
	systemctl --root="$root" --quiet preset ashlar.target ashlar-placement.service ashlar-daemon.service \
		ashlar-gateway.service ashlar-smart.timer
fi

for unit in ashlar-placement.service ashlar-daemon.service ashlar-gateway.service ashlar-smart.service ashlar-smart.timer ashlar-renew.service ashlar-renew.timer ashlar-backup.service ashlar-backup.timer ashlar.target; do
	if [ -f "$root/etc/systemd/system/$unit" ]; then
		echo "ashlar: /etc/systemd/system/$unit hides the unit of this package. Remove it, unless you changed it on purpose."
	fi
done

if [ "$root" != / ] || [ ! -d /run/systemd/system ]; then
	exit 0
fi
systemctl daemon-reload
if [ -S /run/udev/control ]; then # not in containers, which see the devices of their host
	udevadm control --reload
	if [ $first = yes ]; then
		# Disks that belong to a cluster already are given to the service. Nothing is written to them.
		udevadm trigger --subsystem-match=block
	fi
fi
if systemctl --quiet is-active ashlar.target; then # it was started before it wanted this timer
	systemctl start ashlar-renew.timer || echo "ashlar: the operator certificate is not renewed until ashlar-renew.timer runs."
	systemctl start ashlar-backup.timer || echo "ashlar: the metadata is not backed up until ashlar-backup.timer runs."
fi
running=
for service in ashlar-daemon ashlar-placement ashlar-gateway; do
	if systemctl --quiet is-active $service; then
		running="$running $service"
	fi
done
# Also for services that are stopped. The check changes nothing, and its result does not fail the installation.
if [ $first = no ] || [ -n "$running" ]; then
	for service in placement daemon gateway; do
		file=/etc/ashlar/$service.toml
		if [ -f $file ] && ! timeout 60 ashlar config check $file; then
			echo "ashlar: CORRECT $file BEFORE ashlar-$service OR THIS SERVER RESTARTS. 'ashlar config check' repeats the check."
		fi
	done
fi
if [ -n "$running" ]; then
	echo "ashlar: still running the previous version:$running"
	echo "ashlar: read the upgrade steps in the changelog of this release. Some of them cannot be undone."
	echo "ashlar: restart ashlar-daemon on all servers first, then ashlar-placement, then ashlar-gateway."
	echo "ashlar: restart one service on one server at a time, and wait until 'ashlar status' says HEALTHY before the next."
fi
