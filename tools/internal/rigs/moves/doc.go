// Package moves tests how a cluster grows, shrinks and fills up.
//
// The tests add and drain hosts, double the placement groups, kill the process
// that moves data, and write until the disks are full. With -moves.loops, the
// tests of the mover run on loop devices. The flags -growth.* turn
// TestOneServerGrows into a long campaign.
package moves
