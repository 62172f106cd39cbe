package console

import "testing"

// LimitCopies lowers the size above which a version is restored in parts.
func LimitCopies(t *testing.T, bytes int64) {
	before := copyBytesMax
	t.Cleanup(func() { copyBytesMax = before })
	copyBytesMax = bytes
}

// Routes returns the method and path of all that a visitor with a session can request.
func Routes() (all []string) {
	for _, r := range routes {
		all = append(all, r.method+" "+r.path)
	}
	for _, p := range pages {
		all = append(all, "GET "+p.path)
	}
	return all
}
