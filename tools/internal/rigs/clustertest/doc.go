// Package clustertest is the harness of the tests that start a dev cluster.
//
// It starts clusters, writes and checks objects through S3, finds the pieces of an
// object on the disks, and waits for a health status.
//
// The tests are in one package for each topic, next to this one, so that no package
// comes near the time limit of go test. Each calls Main from its TestMain.
package clustertest
