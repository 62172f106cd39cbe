package simulation

// The product checks its own invariants, and survives a violation: it fails that step and logs it.
// Here one ends the run, whether it appears in a log line, an error or the history.

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"time"
)

const violation = "invariant violated"

// watch returns the error that it has examined.
func (w *world) watch(err error) error {
	if err != nil {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.watchLocked(err.Error())
	}
	return err
}

// watchLocked differs from failLocked: an invariant also holds in a ruined cluster, and while it stops.
func (w *world) watchLocked(text string) {
	if w.result.Failure == nil && strings.Contains(text, violation) {
		w.result.Failure = &Failure{Property: Invariants, Text: text}
		at := time.Since(w.began).Round(time.Millisecond)
		w.result.History = append(w.result.History, fmt.Sprintf("%12v  %v", at, w.result.Failure))
	}
}

// watcher examines log lines of every level, and passes them on.
type watcher struct {
	w    *world
	next slog.Handler
}

func (watcher) Enabled(context.Context, slog.Level) bool { return true }
func (h watcher) WithAttrs(a []slog.Attr) slog.Handler   { return watcher{h.w, h.next.WithAttrs(a)} }
func (h watcher) WithGroup(name string) slog.Handler     { return watcher{h.w, h.next.WithGroup(name)} }

func (h watcher) Handle(ctx context.Context, r slog.Record) error {
	line := r.Message
	switch line {
	case damageMessage:
		h.w.reached(pathCompactionDamage)
	case asideMessage:
		h.w.reached(pathSetAside)
	}
	for a := range r.Attrs {
		if _, isError := a.Value.Any().(error); isError || a.Value.Kind() == slog.KindString {
			line += " " + a.String()
		}
	}
	if strings.Contains(line, violation) {
		h.w.mu.Lock()
		h.w.watchLocked(line)
		h.w.mu.Unlock()
	}
	if !h.next.Enabled(ctx, r.Level) {
		return nil
	}
	return h.next.Handle(ctx, r)
}
