package lateaddr

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

var lateErrors = []error{syscall.EADDRNOTAVAIL, syscall.ENODEV, &net.DNSError{IsNotFound: true}, &net.DNSError{IsTimeout: true}}

type openListener struct{ net.Listener }

func (openListener) Accept() (net.Conn, error) { return nil, nil }
func (openListener) Close() error              { return nil }

func failsForAnHour(cause error) ListenFunc {
	began := time.Now()
	return func(context.Context, string) (net.Listener, error) {
		if time.Since(began) < time.Hour {
			return nil, &net.OpError{Op: "listen", Err: cause}
		}
		return openListener{}, nil
	}
}

func TestALateAddressIsAwaited(t *testing.T) {
	for _, cause := range lateErrors {
		synctest.Test(t, func(t *testing.T) {
			var lines strings.Builder
			log, began, status := slog.New(slog.NewTextHandler(&lines, nil)), time.Now(), ""
			err := Await(t.Context(), log, func(s string) { status = s }, failsForAnHour(cause), "", "s1:7102")
			if logged := strings.Count(lines.String(), "waiting"); err != nil || time.Since(began) != time.Hour || logged != 60 || !strings.HasSuffix(status, "s1") {
				t.Errorf("%v: Await returned %v after %v and %d lines, with the status %q", cause, err, time.Since(began), logged, status)
			}
			began = time.Now()
			ln, err := Listen(log, failsForAnHour(cause), "s1:7103")
			if err != nil || time.Since(began) != 0 {
				t.Fatalf("%v: Listen returned %v after %v", cause, err, time.Since(began))
			}
			if _, err := ln.Accept(); err != nil || time.Since(began) != time.Hour {
				t.Errorf("%v: Accept returned %v after %v", cause, err, time.Since(began))
			}
		})
	}
}

func TestWhatEndsAWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log, late, taken := slog.New(slog.DiscardHandler), failsForAnHour(syscall.EADDRNOTAVAIL), failsForAnHour(syscall.EADDRINUSE)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := Await(ctx, log, func(string) {}, late, "s1:1"); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("with a context that ends: %v", err)
		}
		if _, err := Listen(log, taken, "s1:1"); !errors.Is(err, syscall.EADDRINUSE) {
			t.Errorf("with a port that is in use: %v", err)
		}
		ln, err := Listen(log, late, "s1:1")
		if err != nil {
			t.Fatal(err)
		}
		time.AfterFunc(time.Minute, func() { ln.Close() })
		if _, err := ln.Accept(); !errors.Is(err, net.ErrClosed) {
			t.Errorf("after Close: %v", err)
		}
	})
}
