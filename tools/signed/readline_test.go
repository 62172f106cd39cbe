package signed

import (
	"bufio"
	"strings"
	"testing"
)

func TestLinesLongerThanTheBuffer(t *testing.T) {
	lines := []string{"a\n", strings.Repeat("0123456789", 1000) + "\n", "b\n"}
	in := bufio.NewReader(strings.NewReader(strings.Join(lines, "") + strings.Repeat("x", 2*lineBytesMax)))
	for i, want := range lines {
		if got, err := readLine(in); string(got) != want || err != nil {
			t.Errorf("line %d has %d bytes: %v", i, len(got), err)
		}
	}
	if _, err := readLine(in); err != bufio.ErrBufferFull {
		t.Errorf("an endless line: %v", err)
	}
}
