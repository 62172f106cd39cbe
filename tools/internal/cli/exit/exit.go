// Package exit attaches the exit code of the ashlar command to an error.
//
// Scripts depend on the codes, so they never change; the manual lists them. The packages that do
// a command's work set the code where they know the cause, and main reads it with Code. The
// package prints nothing and does not end the process.
package exit

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"ashlar"
)

// The exit codes other than 0.
const (
	Failed      = 1
	Usage       = 2
	Rejected    = 3 // for safety
	Stale       = 4 // the plan is outdated
	TimedOut    = 5
	Degraded    = 10
	AtRisk      = 11
	Config      = 78 // of a service: a restart cannot help
	Interrupted = 130
)

type coded struct {
	error
	code int
}

func (e *coded) Unwrap() error { return e.error }

// With gives an error an exit code. It returns nil for nil.
func With(code int, err error) error {
	if err == nil {
		return nil
	}
	return &coded{err, code}
}

// Errorf is fmt.Errorf with an exit code.
func Errorf(code int, format string, args ...any) error {
	return With(code, fmt.Errorf(format, args...))
}

// Silently returns an error without a message, for a command whose output has said everything.
func Silently(code int) error { return With(code, errors.New("")) }

// ByKind makes Invalid a usage error, and Denied and Exists rejections.
func ByKind(err error) error {
	if ashlar.Is(err, ashlar.Invalid) {
		return With(Usage, err)
	}
	return RejectedIf(err, ashlar.Denied, ashlar.Exists)
}

// RejectedIf makes an error of one of the kinds a rejection.
func RejectedIf(err error, kinds ...ashlar.Kind) error {
	if slices.ContainsFunc(kinds, func(k ashlar.Kind) bool { return ashlar.Is(err, k) }) {
		return With(Rejected, err)
	}
	return err
}

// Code returns the exit code of a command that ended with err.
func Code(err error) int {
	switch e, ok := errors.AsType[*coded](err); {
	case err == nil:
		return 0
	case errors.Is(err, context.Canceled):
		return Interrupted
	case ok:
		return e.code
	}
	return Failed
}
