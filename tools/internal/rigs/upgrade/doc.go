// Package upgrade tests the rolling upgrade from the previous release, with its binary.
//
// The release forms a cluster of three servers, with internal TLS and a keyring. While a client
// writes, the services are upgraded in the order of the manual. Before the last one, a server and the gateway
// are rolled back and upgraded again. After it, the cluster must reject the release without harm. Every
// acknowledged object must be readable, and the metadata recoverable from the disks. Partitions that the
// release has split must continue to split, and a site of the release forms a pair with one of this tree.
//
// The tests need the build tag "upgrade", and the git history or -upgrade.from. Package frozen covers
// the stores of all earlier releases.
package upgrade
