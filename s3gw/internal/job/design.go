package job

// The main jobs of a gateway. The interval bounds how soon a job finds new work, and the lease how long
// a shard waits for a gateway that has died. Each job's definition has the exact values.
//
//	name                        interval                     lease        shards at once
//	lifecycle                   1 min                        3 min        1
//	feed                        2 s                          12 s         all
//	feed trim                   30 s                         90 s         all
//	events TARGET               2 s, and after each event    30 s         16
//	event sweep                 10 s; 1 h without events     30 s         4
//	spread                      2 to 60 s                    3 intervals  shard 0 only
//	partitions                  1 s                          10 s         shard 0 only
//	rewrite                     1 s                          20 s         4
//	transitions                 1 min                        20 s         4
//	usage, quota                1 min; 2 s under a quota     none         shard 0 only
//	usage metrics               after a scrape               none         shard 0 only
//	usage survey                1 min                        3 min        shard 0 only
//	usage changes               30 min                       3 min        1
//	bucket index, member index  1 h, and for a listing       1 min        shard 0 only
//	access sweep                1 h                          none         shard 0 only
//	audit                       10 s                         30 s         shard 0 only
//	audit exports               30 s                         none         shard 0 only
//	rewrap                      on command                   none         256
//
// Each gateway rotates through the idle shards in its own order, so several gateways find new work sooner
// than one. Three failures in a row, over a minute or more, appear in the cluster's status: SPLIT_STALLED
// for a split, EVENTS_BEHIND for events, and JOB_FAILING for the other jobs.
