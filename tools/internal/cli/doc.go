// Package cli groups what all commands share.
//
//   - connect finds the cluster, and connects to its placement quorum, metadata or gateway.
//   - ui prints tables, JSON and progress, and parses durations.
//   - exit attaches an exit code to an error.
//   - risk names the flags that accept the risks of `ashlar undelete --to`.
//
// The flags and the help of each command are in tools/ashlar.
package cli
