// Package boot tests that a server comes up by itself.
//
// Its tests run the three services, or a dev cluster, as processes in network and mount namespaces of their own,
// which needs root. They withhold addresses, make the volume of a state directory full or faulty, or make the
// share of a directory disk hang. Nothing restarts a service, so one that exits unexpectedly fails the test.
// The package has no code besides its tests.
package boot
