// Package internal groups the small packages that several top-level folders share.
//
// Mechanisms:
//
//   - parallel calls a function for many items, a bounded number at a time.
//   - fairshare divides memory and connections among accounts and users.
//   - extsort sorts more records than fit in memory.
//   - histogram keeps the percentiles of durations.
//   - subprocess runs a server as a child process, and freeport chooses its ports.
//   - lateaddr waits for addresses that the machine does not have yet.
//   - timedpath looks up paths on file systems that may hang.
//   - fdrelease closes the descriptors of a dead process that a hanging drive keeps in the kernel.
//   - accesskey finds the access key that the caller of a command has named.
//   - webproxy decides which HTTP requests go through a proxy.
//   - pebblecompact schedules the compactions of Pebble stores, and pebbledir holds their directories.
//   - secrets keeps a container's secrets in memory, and seals its key files.
//
// Agreements between services and commands:
//
//   - diskstate names the states of a disk.
//   - namekey encrypts the names that a data disk holds.
//   - diskloan lets a command borrow a disk from its daemon.
//   - volumefault recognizes the errors of a faulty drive or file system.
//   - moments recognizes a state directory over which a backup was unpacked.
//
// Support for tests:
//
//   - integrationtest keeps a slow test out of the plain run.
//   - seedtest gives a randomized test its seed.
//   - clocktest provides virtual time, and memorytest directories in memory.
//   - ctxleak finds contexts that are never cancelled, and alloctest bounds allocations.
//   - race says whether the race detector is built in.
package internal
