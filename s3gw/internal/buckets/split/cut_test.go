package split

import "testing"

func TestSeparator(t *testing.T) {
	for _, c := range [][3]string{{"a", "b", "b"}, {"a", "abc", "ab"}, {"photos/17.jpg", "photos/23.jpg", "photos/2"}, {"xä1", "xö2", "xö"}, {"a", "𝄞𝄞", "𝄞"}} {
		if got := string(separator(c[0], c[1])); got != c[2] {
			t.Errorf("between %q and %q: %q, want %q", c[0], c[1], got, c[2])
		}
	}
}
