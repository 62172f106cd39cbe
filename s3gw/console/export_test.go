package console

import "testing"

// LimitCopies lowers the size above which a version is restored in parts.
func LimitCopies(t *testing.T, bytes int64) {
	before := copyBytesMax
	t.Cleanup(func() { copyBytesMax = before })
	copyBytesMax = bytes
}
