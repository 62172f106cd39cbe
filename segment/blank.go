package segment

// sampleFrom is the number of segments from which a device without an anchor is sampled.
const sampleFrom = 256

// toExamine returns how many segments from the front may hold records.
//
// Reading the headers of all segments takes a hard disk half an hour. Segments are first used in
// ascending order, so a device without an anchor is new if nothing of this log is in the first
// segments, nor in a sample of the others, each an eighth further than the last. Wiping the
// front of a used device does not make it look new, unless nearly all that was used is wiped.
func (r *recovery) toExamine() (int, error) {
	all := len(r.log.table)
	if r.anchor.Count > 0 || r.log.opt.Rebuild != RebuildIfLost || all < sampleFrom {
		return all, nil
	}
	for i := 0; i < all; i += max(1, i/8) {
		if v, err := r.examine(r.ctx, i); err != nil || v.state != segLost || v.unreadable > 0 {
			return all, err
		}
	}
	return probeSegments, nil
}
