// Package chaos tests a cluster under random faults.
//
// Clients write, read and list while processes and disks are killed, and every
// response is checked against what was acknowledged. Other tests cut the power
// of disks. The flags -chaos.* turn TestChaos into a long campaign.
package chaos
