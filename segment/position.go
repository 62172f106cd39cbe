package segment

// Position returns the device offset of a piece, or 0 if it is not stored. It asks the index
// only. Reading many pieces in that order spares a hard disk seeks.
func (l *Log) Position(key Key) int64 {
	r, err := l.lookup("position", key)
	if err != nil {
		return 0
	}
	return l.offset(int(r.segment)) + int64(r.Offset)
}
