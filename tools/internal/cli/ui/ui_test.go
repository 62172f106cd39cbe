package ui

import (
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestParseDuration(t *testing.T) {
	const day = 24 * time.Hour
	for text, want := range map[string]time.Duration{
		"0": 0, "90s": 90 * time.Second, "36h": 36 * time.Hour, "1d": day, "2w": 14 * day, "1.5d": 36 * time.Hour,
		"1w2d3h": 9*day + 3*time.Hour, "106751d": 106751 * day,
	} {
		if got, err := ParseDuration(text); got != want || err != nil {
			t.Errorf("%s: %v, %v", text, got, err)
		}
	}
	for _, text := range []string{"", "2", "d", "-1d", "-1h", "1d-1h", "1h1d", "1 d", "1d\n", "106752d", "106751d24h", "15251w"} {
		if got, err := ParseDuration(text); err == nil {
			t.Errorf("%q is read as %v", text, got)
		}
	}
	for text, want := range map[string]bool{
		"106752d": true, "999999999d": true, "15251w": true, "106751d24h": true, "99999999999999999999s": true,
		"999999999": false, "999999999y": false, "-999999999h": false,
	} {
		if _, err := ParseDuration(text); errors.Is(err, ErrTooLong) != want {
			t.Errorf("%s: %v", text, err)
		}
	}
}

func TestTableKeepsTextInItsCell(t *testing.T) {
	var out strings.Builder
	table := NewTable(&out)
	table.Line("KEY\tSIZE")
	table.Line("%s\t%.1f", "a\tb\n\x1b[2J\xff\u202e", 1.25)
	table.Line("%q\t%3d", "é\t", 7)
	const want = `KEY                      SIZE
a\tb\n\x1b[2J\xff\u202e  1.2
"é\t"                      7
`
	if err := table.Flush(); err != nil || out.String() != want {
		t.Errorf("%v:\n%s", err, &out)
	}
}

func TestEstimateWaitsForEnoughData(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		p := NewProgress(&out)
		for _, done := range []uint64{1, 2, 2, 50_000, 100_000} {
			p.Set(done, 100_000, "%d moved", done)
			time.Sleep(lineEvery)
		}
		if want := "  2 moved\n  50000 moved, 15 s left\n  100000 moved\n"; out.String() != want {
			t.Errorf("printed %q, want %q", &out, want)
		}
	})
}

func TestBar(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		p := NewProgress(&out)
		p.columns = func() int { return 50 }
		p.Set(0, 4, "%s", "not shown yet")
		time.Sleep(10 * time.Second)
		p.Set(1, 4, "%s", "a\nvery long text")
		io.WriteString(p, "stays\n")
		p.Clear()
		if want := "\r[#####               ] 25 %, 30 s left  a\\nvery l\x1b[K\r\x1b[Kstays\n"; out.String() != want {
			t.Errorf("printed %q, want %q", &out, want)
		}
		updates := 0
		err := p.During(func() error { time.Sleep(5*barEvery + 1); return io.EOF }, func() { updates++ })
		if err != io.EOF || updates != 5 {
			t.Errorf("%v after %d updates", err, updates)
		}
	})
}
