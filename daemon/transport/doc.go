// Package transport has the connections that carry object data between Ashlar's processes: TLS that
// moves many records with one system call, and the Unix socket with shared memory between a gateway
// and the daemon on its server.
//
// It knows nothing of pieces, disks or the cluster map, and does not decide who may connect: package
// placement/wire passes in the handshakes. It would be below an internal folder if that package did not
// have to keep the names that version 4 released there.
package transport
