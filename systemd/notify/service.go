package notify

import (
	"context"
	"log/slog"
	"os"
	"time"
)

// Service tells systemd that this process is ready, with a line of status, and
// feeds the watchdog while healthy says so, until the returned function is
// called; that one says that the service is on its way down. Notifications that
// fail are logged: a service must not die of an unheard greeting.
func Service(log *slog.Logger, status string, healthy func() bool) (stopping func()) {
	warn := func(err error) {
		if err != nil {
			log.Warn("systemd was not told", "error", err)
		}
	}
	n, err := FromEnv(os.Getenv)
	warn(err)
	warn(n.Status(status))
	warn(n.Ready())
	n.Failed = warn
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() { // ends when stopping is called
		defer close(done)
		n.Watch(ctx, healthy) // Failed was told of errors
	}()
	return func() {
		cancel()
		<-done
		warn(n.Stopping())
	}
}

// Extend tells systemd that the start or stop that is under way may take longer than the
// unit says; see Notifier.Extend.
func Extend(log *slog.Logger, d time.Duration) {
	n, err := FromEnv(os.Getenv)
	if err != nil {
		return // Service says so
	}
	if err := n.Extend(d); err != nil {
		log.Warn("systemd was not told", "error", err)
	}
}

// Status returns what shows a line of status, for a start that takes its time.
func Status(log *slog.Logger) func(text string) {
	n, err := FromEnv(os.Getenv)
	if err != nil {
		return func(string) {} // Service says so
	}
	return func(text string) {
		if err := n.Status(text); err != nil {
			log.Warn("systemd was not told", "error", err)
		}
	}
}
