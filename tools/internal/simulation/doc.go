// Package simulation runs a cluster in one process and in virtual time, subjects it to
// overlapping failures and commands, and checks what it stores and what it reports.
//
// The hosts (daemon.Start), the placement leader (placement.LeadAlone) and the gateway's store
// are the real ones. Disks, the network, etcd and the file system are in memory.
//
//	seed ──► Scenario ──► Run ──► Result ──► Shrink, if it failed
//	                       │
//	     events.go ──► cluster ◄── workload.go
//	                       │            │ what was acknowledged
//	                     disks ──► truth.go ──► check.go ◄── status
//
// The checker takes nothing on trust: it knows the pieces from the disks, and the versions
// from the responses that clients got. docs/internals/simulation.md lists the properties and the limits.
package simulation
