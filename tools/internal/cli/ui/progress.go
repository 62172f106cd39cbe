package ui

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

const (
	barEvery  = 200 * time.Millisecond
	lineEvery = 5 * time.Second
	barCells  = 20

	// Work often starts slowly. The time left is shown once the work has advanced for
	// estimateAfter and by estimateShare of its total, or else for estimateAnyway.
	estimateAfter  = 3 * time.Second
	estimateShare  = 0.02
	estimateAnyway = time.Minute
)

// Progress shows how far a long command is: as a bar on a terminal, and elsewhere as a line every
// five seconds. A short command prints nothing. It is safe for concurrent use, and Set does
// nothing on a nil Progress. Call Clear before the command prints its result.
type Progress struct {
	w io.Writer
	// columns is 0 unless w is a terminal.
	columns func() int

	mu struct {
		sync.Mutex
		shown time.Time
		line  string // the last one that was shown
		drawn bool   // a bar is on the screen
		// The estimate is for the work since began, when first was done.
		phase string
		began time.Time
		first uint64
	}
}

// NewProgress returns a Progress that writes to w, usually standard error.
func NewProgress(w io.Writer) *Progress {
	p := &Progress{w: w, columns: func() int { return terminalColumns(w) }}
	p.mu.shown = time.Now()
	return p
}

// IsTerminal reports whether an input or an output is a terminal.
func IsTerminal(stream any) bool {
	f, ok := stream.(*os.File)
	if !ok {
		return false
	}
	_, err := unix.IoctlGetTermios(int(f.Fd()), unix.TCGETS)
	return err == nil
}

func terminalColumns(w io.Writer) int {
	if f, ok := w.(*os.File); ok && os.Getenv("TERM") != "dumb" {
		if size, err := unix.IoctlGetWinsize(int(f.Fd()), unix.TIOCGWINSZ); err == nil {
			return cmp.Or(int(size.Col), 80)
		}
	}
	return 0
}

// Set reports that done of total units are complete, with a text for people. A total of 0 is
// unknown. Another format, or a lower done than at first, starts a new estimate.
func (p *Progress) Set(done, total uint64, format string, args ...any) {
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	if format != p.mu.phase || done < p.mu.first || done == 0 {
		p.mu.phase, p.mu.began, p.mu.first = format, now, done
	}
	p.showLocked(done, total, p.leftLocked(done, total, now), format, args...)
}

// SetLeft is Set for a caller with its own estimate of the time left. An estimate of 0 is unknown.
func (p *Progress) SetLeft(done, total uint64, estimate time.Duration, text string) {
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.showLocked(done, total, estimate, "%s", text)
}

func (p *Progress) showLocked(done, total uint64, estimate time.Duration, format string, args ...any) {
	now := time.Now()
	if now.Sub(p.mu.shown) < barEvery {
		return
	}
	columns := p.columns()
	if columns == 0 && now.Sub(p.mu.shown) < lineEvery {
		return
	}
	p.mu.shown = now
	text, left := Escape(fmt.Sprintf(format, args...)), ""
	if estimate > 0 {
		left = ", " + Duration(estimate) + " left"
	}
	if columns == 0 {
		if text != p.mu.line {
			fmt.Fprintf(p.w, "  %s%s\n", text, left)
		}
		p.mu.line = text
		return
	}
	if total > 0 {
		share := float64(min(done, total)) / float64(total)
		text = fmt.Sprintf("[%-*s] %d %%%s  %s", barCells, strings.Repeat("#", int(share*barCells)), int(share*100), left, text)
	}
	p.mu.drawn = true
	fmt.Fprintf(p.w, "\r%.*s\x1b[K", columns-1, text) // a line that wraps could not be erased
}

func (p *Progress) leftLocked(done, total uint64, now time.Time) time.Duration {
	took, advanced := now.Sub(p.mu.began), float64(done-p.mu.first)
	if done >= total || advanced == 0 || took < estimateAfter || took < estimateAnyway && advanced < estimateShare*float64(total) {
		return 0
	}
	return time.Duration(min(float64(took)*float64(total-done)/advanced, 1<<62))
}

// Write erases the bar, and writes text that stays.
func (p *Progress) Write(text []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.clearLocked()
	return p.w.Write(text)
}

// Clear erases the bar until the next Set.
func (p *Progress) Clear() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.clearLocked()
}

func (p *Progress) clearLocked() {
	if p.mu.drawn {
		p.mu.drawn = false
		io.WriteString(p.w, "\r\x1b[K")
	}
}

// During runs work, calls update five times a second meanwhile, and then erases the bar.
// It is for work that does not call Set itself.
func (p *Progress) During(work func() error, update func()) error {
	p.mu.Lock()
	p.mu.phase = "" // earlier work says nothing of this
	p.mu.Unlock()
	defer p.Clear()
	done, tick := make(chan error), time.NewTicker(barEvery)
	defer tick.Stop()
	go func() { done <- work() }()
	for {
		select {
		case err := <-done:
			return err
		case <-tick.C:
			update()
		}
	}
}
