// Package cluster groups the commands that manage a cluster through its placement quorum.
//
//   - alerts tests alerts, and shows their status.
//   - classes changes storage classes and the settings of the cluster.
//   - maintenance takes hosts out of service.
//   - netline puts a delay between the processes of a cluster on one machine.
//   - rebalance plans, starts and watches moves of data.
//   - statusbench measures the status command on a large cluster.
//   - zonebench counts the round trips between zones of each S3 operation.
//
// They ask and print. The decisions are made in the folder placement.
package cluster
