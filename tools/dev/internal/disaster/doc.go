// Package disaster tests `ashlar recover` as an operator runs it, on clusters that have lost
// state directories: all of them, those of a shard's replicas, or those of placement members.
//
// It has tests only. They follow docs/recovery.md with the real binary, and compare what S3
// returns afterwards with what was acknowledged before. Flags select the full-size runs:
// -recover.load lengthens the load, and -recover.objects measures time and memory.
package disaster
