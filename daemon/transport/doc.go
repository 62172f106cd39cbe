// Package transport carries calls and their object data between Ashlar's processes. A caller uses a
// Link, and a host receives each call as an Incoming or in a PipeHandler. The Link chooses the carrier:
//
//	pipe     payloads of up to PipeBytesMax; many calls share one connection      pipe*.go
//	HTTP     all others, and any call while there is no pipe                      http*.go, pool.go, exchange.go, frame.go
//	window   the result of a Fetch on a Unix socket, in shared memory             window.go, borrow.go
//
// Below them is TCP, TCP with TLS (stream.go), or the Unix socket between a gateway and the daemon on
// its server (local.go). conformance_test.go has what every carrier must do.
//
// The package knows nothing of pieces, disks or the cluster map. Package daemon/wire defines the calls,
// and package placement/wire decides who may connect.
package transport
