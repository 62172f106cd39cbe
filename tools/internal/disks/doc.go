// Package disks groups the commands for disks.
//
//   - drives tests, claims, replaces, grows, releases and locates the drives of this host.
//   - diskstatus shows the disks of all hosts, and controls their scrub.
//
// Package diskmgr decides whether a device may be overwritten, and writes its label.
package disks
