package placement

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"runtime"
	"strings"
	"sync/atomic"
	"syscall"

	bolterrors "go.etcd.io/bbolt/errors"
	"go.uber.org/zap/zapcore"

	"ashlar"
	"ashlar/internal/volumefault"
)

// engineEnd handles the fatal errors of the engine (the embedded etcd), which would panic or end the
// process. The usual cause is a directory that is damaged, or restored from an older copy.
type engineEnd struct {
	log *slog.Logger
	cfg *Config
}

// errEngineEnd carries the engine's fatal message up the stack of the goroutine that starts it.
type errEngineEnd struct{ words string }

// OnWrite implements zapcore.CheckWriteHook. It does not return.
func (e *engineEnd) OnWrite(entry *zapcore.CheckedEntry, fields []zapcore.Field) {
	words := entry.Message
	for _, f := range fields {
		if err, ok := f.Interface.(error); ok {
			words += ": " + err.Error()
		}
	}
	noteIfFull(e.cfg, words)
	if inStart() {
		panic(errEngineEnd{words})
	}
	// Raft has found that the log contradicts the leader's, before a comparison of marks did.
	if strings.Contains(words, "raft log corrupted") || strings.Contains(words, "conflict with committed entry") {
		e.exit(e.defective("the engine rejected it: " + words))
	} else if entry.Level == zapcore.FatalLevel || saysFull(words) || volumefault.InMessage(words) {
		e.exit(damaged(e.cfg, words))
	} else {
		panic(words)
	}
}

// exit ends the process.
func (e *engineEnd) exit(err error) {
	if e.cfg.Fatal != nil {
		e.cfg.Fatal(err)
	}
	e.log.Error("the placement member ends", "error", err)
	os.Exit(1)
}

// inStart reports whether the caller is the goroutine that starts the engine. The engine's other
// goroutines already run during the start, and nobody could recover their panics.
func inStart() bool {
	var stack [256]uintptr
	frames := runtime.CallersFrames(stack[:runtime.Callers(1, stack[:])])
	for {
		f, more := frames.Next()
		if strings.HasSuffix(f.Function, ".startEngine") || !more {
			return more
		}
	}
}

// begun ends the start, and turns the engine's fatal message into an error.
func (e *engineEnd) begun(err *error) {
	switch r := recover().(type) {
	case nil:
	case errEngineEnd:
		*err = e.defective(failedStart + r.words)
	default:
		*err = e.defective(failedStart + fmt.Sprint(r))
	}
}

// failedStart is the prefix of the only kind of defect that does not prove that there are other members.
const failedStart = "the engine cannot start: "

// defective records that the next start must rebuild the member, if there are others.
func (e *engineEnd) defective(words string) error {
	err := damaged(e.cfg, words)
	if !ashlar.Is(err, ashlar.Corrupt) || !e.cfg.HasState() {
		return err
	}
	if failed := (defect{Reason: words}).write(e.cfg); failed != nil {
		return errors.Join(err, failed)
	}
	return ashlar.E("placement: run", e.cfg.Name, ashlar.Corrupt, fmt.Errorf("%s: %s is damaged or an older copy of itself. Start the member again: it is then rebuilt from the others. %s", words, engineDir(e.cfg), ifOnlyMember))
}

const ifOnlyMember = "If it is the only member, rename the directory, start the member and run `ashlar recover quorum`"

// isDamage is false for errors of the operating system, and for a store that another process has locked.
func isDamage(err error) bool {
	var errno syscall.Errno
	return !errors.As(err, &errno) && !errors.Is(err, bolterrors.ErrTimeout)
}

// volumeFails advises no rebuild: the directory is probably intact, and the next start checks it.
func volumeFails(cfg *Config, words string) error {
	return ashlar.E("placement: run", cfg.Name, ashlar.Unavailable, fmt.Errorf("%s: the volume of %s has failed. "+
		"Check the kernel log, then repair the file system or replace the drive, and start the member again", words, cfg.Dir))
}

func damaged(cfg *Config, words string) error {
	if volumefault.InMessage(words) {
		return volumeFails(cfg, words)
	}
	if saysFull(words) {
		return ashlar.E("placement: run", cfg.Name, ashlar.Full, fmt.Errorf("%s: free some space on the volume of %s", words, cfg.Dir))
	}
	return ashlar.E("placement: run", cfg.Name, ashlar.Corrupt, fmt.Errorf("%s: %s is damaged or an older copy of itself. If the other members run, rename it, run `ashlar member replace %s` and start the member again. %s", words, engineDir(cfg), cfg.Name, ifOnlyMember))
}

// removed is the engine's message when the other members say that this one is no longer in the quorum.
const removed = "the member has been permanently removed from the cluster"

// atBirth is a harmless message that the engine of every new member logs until its first snapshot.
const atBirth = "failed to update storage version"

// zapToSlog passes the engine's messages on, one level lower: its warnings are of the kind "a peer is
// slow" and resolve themselves. Its complaints while it is being stopped are of no interest.
type zapToSlog struct {
	ctx     context.Context // the member's life
	log     *slog.Logger
	removed *atomic.Bool // set when the quorum does not have the member any more
	fields  []zapcore.Field
}

func (z *zapToSlog) Enabled(l zapcore.Level) bool { return l >= zapcore.WarnLevel }

func (z *zapToSlog) With(f []zapcore.Field) zapcore.Core {
	c := *z
	c.fields = append(z.fields[:len(z.fields):len(z.fields)], f...)
	return &c
}

func (z *zapToSlog) Check(e zapcore.Entry, ce *zapcore.CheckedEntry) *zapcore.CheckedEntry {
	if z.Enabled(e.Level) {
		return ce.AddCore(e, z)
	}
	return ce
}

func (z *zapToSlog) Write(e zapcore.Entry, f []zapcore.Field) error {
	enc := zapcore.NewMapObjectEncoder()
	for _, field := range append(z.fields[:len(z.fields):len(z.fields)], f...) {
		field.AddTo(enc)
	}
	attrs := make([]any, 0, 2*len(enc.Fields))
	for k, v := range enc.Fields {
		attrs = append(attrs, k, v)
		if v == removed {
			z.removed.Store(true)
		}
	}
	level := slog.LevelWarn
	switch {
	case e.Level == zapcore.WarnLevel || z.ctx.Err() != nil || e.Message == atBirth:
		level = slog.LevelDebug
	case e.Level > zapcore.ErrorLevel:
		level = slog.LevelError
	}
	z.log.Log(z.ctx, level, "engine: "+e.Message, attrs...)
	return nil
}

func (z *zapToSlog) Sync() error { return nil }
