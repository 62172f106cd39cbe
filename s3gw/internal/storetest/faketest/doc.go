// Package faketest has what a store needs below it in a test: stripes in memory, metadata with hooks for faults,
// and a clock. [AuditRows] checks the invariants between the rows and the stripes.
//
// It does not import package store, so the tests inside that package can use it too. All other tests get it
// through package storetest.
package faketest
