package smart

// Stored returns what a file keeps of f.
func Stored(f Facts) Facts {
	f.reading = nil
	return f
}
