// Package cost measures the memory and time that a cluster needs.
//
// The tests check the memory limit of each service, and measure the change feed,
// search and inventory. They are small by default; the flags -feedcost.* give
// them the sizes that the manual reports.
package cost
