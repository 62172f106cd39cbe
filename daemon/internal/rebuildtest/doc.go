// Package rebuildtest tests the speed and the safety of rebuilds and moves, in virtual time.
//
// It joins the parts that decide them: the consistency check, repair, the mover, and logs on modelled hard disks.
// It has only tests, so that nothing else runs beside their clock.
// TestRebuildSpeed in tools/internal/rigs/cost measures a whole server in real time.
package rebuildtest
