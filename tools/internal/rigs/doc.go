// Package rigs groups the test rigs and generators, which do not ship.
//
//   - simulation runs a cluster in virtual time, and seeded makes such a run repeat exactly.
//   - clustertest starts real clusters. The tests of clusters are sorted by topic into ageing, boot, chaos, cost,
//     flood, integrity, moves, outage, recovery, snapshots and upgrade. Package released builds an earlier release
//     for them.
//   - frozen opens stores that earlier releases wrote.
//   - counterparts tests against real identity providers and key servers, kubernetes tests the chart, and
//     differential compares an import with its source.
//   - manybuckets measures how memory grows with the number of buckets.
//   - manual runs the examples that pages reads from the manual, and reference generates reference pages.
//   - campaigns is the release check, and mutation measures the tests. Both run them with testrun.
//
// docs/internals/testing.md says how to run them.
package rigs
