// Package ageing takes a cluster through years of disk faults, and checks it after each one.
//
// A seed decides a Schedule: one server with six drives or three servers, and what happens to their
// drives. Play applies it to a Cluster. Package simulation has one in virtual time, and the tests of
// package integrity have one of processes on loop devices. In both, every I/O ends at a Drive.
//
// In the simulation, the seed also decides a Wiring. A disk with two paths must survive the loss of the one in use.
//
// A failed read takes a drive 1 to 30 seconds. Bad areas reach a gigabyte on the large drives of every fifth seed.
// Measure runs a Trial instead of faults.
//
// After each step:
//
//   - Every object with enough readable bytes is read correctly, and no object is read wrongly.
//   - Writes succeed if at most one drive is impaired as a whole.
//   - The status names every faulty disk whose fault was met, and no good one.
//   - The cluster is not HEALTHY once a read has failed for lack of readable bytes.
//   - The metrics of every server can be scraped.
//   - No bad block has been read again and again.
//
// A read must succeed at its first attempt, unless a server has just restarted, or the object needs a drive
// that is slow or has just returned. Then it may be repeated for 90 seconds, or for
// 10 minutes after a restart with slow or damaged drives, or after a damaged drive has returned. A drive that is
// being opened also gets the time of up to 20 failed reads, and of one for each segment whose header is unreadable.
//
// The first rule has one exception. A single server that starts without more than m of its drives may
// lack every copy of the journal's end. It cannot rule out that its metadata has gone back in time, so
// it may reject requests until they return, also for small objects of which it has a copy.
//
// Before time passes, and at the end, an operator does what the status advises. The cluster must
// then become HEALTHY, and at the end every piece must be intact. At all visits but one, an alert must first
// name every disk that needs a person, and another must say that it is resolved. A schedule without faults
// must cause no alert.
//
// The oracle does not ask the cluster where data is. Each drive decodes the records that are flushed
// to it, and knows which of their cells its faults touch. A fault that would destroy an object is left
// out, unless that is the purpose of the step. So an object that the drives have lost is the
// cluster's fault. A piece counts as lost entirely if its header is damaged, or if its drive has lost all
// labels. Wrong bytes in the last write before a crash or an outage do not count as a fault that was met.
package ageing
