package health

import (
	"slices"
	"strings"
)

// The remedies that tell an operator to remove a disk or a host.
const (
	safeToPull = "; safe to pull."
	removeHost = "ashlar host remove "
)

// SafeToPull reports whether the code says that its disk may be removed.
func (c Code) SafeToPull() bool {
	return c.Code == DiskReplace && strings.HasSuffix(c.Summary, safeToPull)
}

// WithoutRemovalAdvice returns the status as a cache may serve it, and whether that differs. After a
// later failure, a disk that was safe to pull may have pieces that are needed.
func (st Status) WithoutRemovalAdvice() (_ Status, changed bool) {
	st.Codes = slices.Clone(st.Codes)
	for i := range st.Codes {
		switch c := &st.Codes[i]; {
		case c.SafeToPull():
			c.Summary = strings.TrimSuffix(c.Summary, safeToPull) + "."
			c.Next, changed = "before you pull it, confirm with: ashlar status --check", true
		case c.Code == HostOut && strings.HasPrefix(c.Next, removeHost):
			c.Next, changed = "before you remove it, confirm with: ashlar status --check", true
		}
	}
	return st, changed
}
