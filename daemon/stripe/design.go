package stripe

// Design decisions of the data path. The package comment describes the mechanism, and direct.go and
// writer.go how a gateway runs it.
//
// # Reading
//
//   - Layout 2 deals a stripe out in cells of 128 KiB + 64 bytes, which hold two encrypted packages, so any
//     64 KiB of an object lie in two pieces. Pieces have the same length in every layout. Only the extent
//     names it, and repair, moves and scrub ignore it.
//   - A gateway leaves a read to a coordinator for copies (except 256 KiB or more from its own server), when
//     its buffers are in use, and after any failure.
//   - A gateway decrypts from the buffers of the pieces into one of 128 KiB, which stays in the CPU's cache.
//     All parts of an object are one stream, so the next part is read while this one is sent.
//
// # Writing
//
//   - A gateway leaves a write to a coordinator for copies, bodies of unknown length and clusters with one
//     host. It also does so while its buffers are in use, a host lags, its map is not a host's, or its clock
//     is 10 s off.
//   - A grant limits a gateway to the pieces of its own upload. The write id, which ends every stripe id, is
//     64 bits of an HMAC of the bucket, key, extent and time, under a random secret that only the upload
//     knows. Hosts check that without state, and never replace a piece. The grant expires after 12 hours.
//   - A gateway tells a host of missing pieces before it acknowledges. Its death changes no host's state, so
//     no consistency check would follow.
//   - A gateway retains a body of up to 17 MiB, within 64 MiB in all, and resends it to at most three
//     coordinators. Each creates its own extent, so that cleaning up one attempt cannot touch the next. Other
//     bodies get 503 if their coordinator fails.
//   - Handoff disks are online disks without a piece of the stripe, on the machines, drives and zones with the
//     fewest. A drained disk that is safe to pull is never one.
//   - The response of a full disk can come after the quorum. Waiting for every disk would let the slowest one set
//     the latency, so the cluster map names those that are nearly full. Others are awaited only briefly, and only
//     if no spare could take their piece.
//
// # Zones
//
//   - Coordinators, copies and the host that gets a gateway's reports are chosen in the caller's zone (distance.go).
//     So a copy is read without a round trip between zones, and any stripe is written or read with one.
//   - An erasure-coded read takes the data pieces wherever they are, unless the zones are far apart. Nearby parity
//     costs decoding, and a code that survives one of three zones at 1.5 times the size has fewer than k pieces in each.
//   - A read from another zone that a hedge has overtaken may finish, so that its connection stays open.
//   - The newest idle connection is reused, because it has the largest congestion window. Socket buffers are left
//     to the kernel: a size that is set ends their automatic growth, and is capped by a sysctl.
//
// # Transport
//
//   - Data travels as HTTP POST with an end-to-end CRC-32C. Short calls, and pieces of up to 17 KiB, share a
//     pipe (daemon/transport). Each has its own goroutine, deadline and role check, so a hung disk delays no
//     other. The calls of a lost pipe are repeated, except commits, whose outcome stays unknown.
//   - Within a server, gateway and daemon use abstract Unix sockets that are named after the TCP addresses, so
//     they need no setting. A user who takes the name first can only force the gateway onto the network. The TLS
//     handshake stays, so that roles, expiry and revocation have one implementation.
//   - Pieces of 64 KiB to 16 MiB are read there through a sealed memfd that only the daemon can write. In the
//     gateway's own buffers, it could change bytes on their way to the read cache, and an abandoned read could
//     land in a reused buffer. The gateway copies pieces out while three quarters of that memory are in use, so
//     that slow clients cannot hold all of it.
