package segment

// Design decisions of the log and of the device access below it (diskmgr/blockdev). The package comment
// describes the mechanism, and reserve.go how a full log deletes.
//
// # Writing
//
//   - A batch header asserts that everything before it was flushed, so recovery treats damage there as
//     lost, not torn. No part of a batch is therefore written before the preceding flush has ended.
//   - That also lets a writer put zeros ahead of its last batch, to speed up a sparse file (prefill.go).
//   - Block devices require O_DIRECT. A file on a file system without it uses the page cache, with the
//     same alignment and fdatasync.
//   - The thread that lays out a long batch also submits it, with io_submit, because waking another
//     thread for each slice costs more. An io_uring request completes in the submitting thread, which may
//     be stuck on another disk. Writes start with RWF_NOWAIT, so that a hung disk does not block the writer.
//   - All processes share fs.aio-max-nr events. A series of writes uses 32, and a writer at most two series.
//     Beyond that limit, or where AIO is forbidden, goroutines write the slices.
//   - A flush that takes over 1 ms first waits for imminent callers, for up to 1/8 of its duration.
//   - A full log makes a caller wait for compaction, for half of IOTimeout, and returns Full as soon as
//     compaction can free nothing. A delete fails only if no segment gains a few blocks by copying, or if
//     the original of an interrupted copy was damaged meanwhile. Such a disk has to be drained. If bad
//     blocks have taken the reserve, a delete changes only the index (unlogged.go).
//   - A freed segment is discarded, in a sparse file by punching a hole. Fully allocated files are not
//     punched, so that their space stays reserved.
//
// # Reading
//
//   - Waiting for a disk does not occupy a Go processor, or the number of cores would limit the number of
//     busy disks. Reads use AIO. pwrite and fdatasync release their processor first, unless the previous
//     call returned within 50 µs.
//   - A read verifies and copies each cell in one pass, because fetching the bytes from memory costs more
//     than the CRC. That pass also yields the CRC that is sent with the piece.
//   - Long buffers are huge pages outside the Go heap, and are unmapped after 5 s without use. An abandoned
//     read keeps its buffer until the device responds.
//
// # Scheduling
//
//   - Of a disk that clients keep busy, urgent repair is guaranteed 30 %, other repair and moves 20 %, and
//     scrub and compaction 10 %. A background request that has waited 2 s goes next. Compaction counts as a
//     client while space is short, and a batch has the class of the most important caller in or behind it.
//   - A rotating disk gets four requests at once, with a deadline of 250 ms. A virtual disk that claims to
//     rotate but responds within 1 ms keeps a deep queue. Other devices schedule only reads.
//   - On a rotating disk, repairs read in runs (repairreads.go) and write in long batches (repairwrites.go).
//   - max_sectors_kb is left alone. The kernel splits long reads there, so iostat counts more reads than the
//     daemon issues, but the parts are adjacent and cost no seek.
//
// # The index
//
//   - All its tables are verified before it opens, because a compaction that met damage later would fence
//     the disk after every start.
//   - A lost index is rebuilt behind a Bloom filter, because looking up each key, which is almost always
//     new, costs more than writing its row.
//   - First-level compaction starts at four memtables. Fewer cost more CPU, and more add files to each read.
//   - It is not built on failed reads: an outage fails Open, and a segment whose unreadable blocks may
//     hide records is tried again at every start (unreadable.go).
//   - Comparing it with the device reads about 400 headers, whatever the disk holds (compare.go).
