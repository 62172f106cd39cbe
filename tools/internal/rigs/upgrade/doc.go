// Package upgrade tests rolling upgrades and rollbacks with the binaries of released versions.
//
// A release forms a cluster of three servers, with internal TLS and a keyring. While a client
// writes, the services are upgraded in the order of the manual, and one server is rolled back and
// upgraded again. Every acknowledged object must be readable, and the metadata recoverable from the disks.
// Partitions that the release has split must continue to split. With -upgrade.site, a site of a release
// forms a pair with one of this tree.
//
// The test needs the build tag "upgrade", and the git history or -upgrade.from.
package upgrade
