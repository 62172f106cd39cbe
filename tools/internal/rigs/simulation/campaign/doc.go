// Package campaign has the tests that play the simulation's seeds, in worker processes. The tests of
// package simulation set up single situations.
package campaign
