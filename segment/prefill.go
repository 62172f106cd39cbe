package segment

// A flush after a write into a hole also waits for the file system's own records of the new blocks. That
// doubles its requests to the disk. So while a writer stores short batches in a sparse file, it writes zeros
// ahead of them, and the next batches only overwrite. To recovery, the zeros look like the hole.

import "ashlar"

const (
	prefillBytesMax = 256 * ashlar.KiB
	// prefillSpaceMin leaves the last of a file system's space to records.
	prefillSpaceMin = 64 * ashlar.MiB
)

// prefilling is a writer's run of short batches. Its offsets are on the device. Only drive touches it.
type prefilling struct {
	start, end int64
	filled     int64 // the end of the zeros
}

// prefill is called between the write of a batch and its flush. Nothing after the batch is written before that.
func (w *writer) prefill(f *flight) {
	l, run := w.log, &w.prefilling
	step, batch := min(prefillBytesMax, l.segBytes/4), int64(len(f.bytes))
	if !l.opt.Prefill || batch == 0 || batch > step/4 { // a long batch gains too little for being written twice
		return
	}
	if f.at != run.end {
		*run = prefilling{start: f.at}
	}
	run.end = f.at + batch
	due := run.end >= max(run.filled, run.start+step/2) // a few records are not worth the space
	fits := run.end+step < l.offset(f.segment+1)        // the last block has the trailer of the segment's former life
	if !due || !fits || l.fenced.Load() {
		return
	}
	run.filled = run.end + step
	w.busy.Store(l.pulse.beats.Load())
	l.measureSpace(false) // deletes do not, and the zeros must not use up their reserve
	if l.opt.Space != nil && l.space.pieces.Load() < prefillSpaceMin {
		return
	}
	zeros := getBuffer(int(step))
	defer putBuffer(zeros)
	clear(zeros.bytes[:step])
	n, _ := l.dev.WriteAt(zeros.bytes[:step], run.end) // a batch that goes there handles the fault
	l.stats.bytesWritten.Add(uint64(n))
}
