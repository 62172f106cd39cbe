// Package miniomc is the image's mc: the commands of MinIO's client that start-up scripts use.
//
// It calls any S3 server through package s3client, and knows nothing of the store in its container.
// Any other command or option fails, and names an alternative. Package minioshell calls it.
//
// MinIO's client is under the AGPL, and none of its code is here. The test TestImageMC in
// tools/internal/rigs/differential compares the effects, exit codes and output of the two programs.
// Bucket policies and lifecycle rules use the formats of minio-go, which is under Apache-2.0.
package miniomc

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/cli/ui"
	"ashlar/tools/internal/minioimage/unixtools"
)

// session is one run of a command.
type session struct {
	unixtools.Call
	unixtools.Options
	ctx      context.Context
	ownCheck unixtools.OwnCheck
	// verb is the last word of the command, in the first spelling of the table.
	verb    string
	aliases map[string]alias
	http    *http.Client
	// onTerminal says that a person reads the output. A script gets names as they are.
	onTerminal bool
}

// fields are a JSON object.
type fields = map[string]any

// Run runs mc. It prints its own errors, so the one that it returns has only the exit code.
func Run(ctx context.Context, c unixtools.Call, version string, ownCheck unixtools.OwnCheck) error {
	s := &session{Call: c, ctx: ctx, ownCheck: ownCheck, onTerminal: ui.IsTerminal(c.Out)}
	defer s.EscapeOnTerminal()()
	switch err := s.run(version); {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return ctx.Err()
	case s.switchedOn("json"):
		_ = s.report(fields{"status": "error", "error": fields{"message": err.Error()}}, "") // the exit code tells it too
	default:
		fmt.Fprintln(s.Err, "mc: <ERROR>", describe(err))
	}
	return exit.Silently(exit.Failed)
}

// usageError has only the program's own line breaks.
type usageError struct{ error }

// describe gives each of joined errors a line, and a name in them none.
func describe(err error) string {
	switch err := err.(type) {
	case usageError:
		return err.Error()
	case interface{ Unwrap() []error }:
		var lines []string
		for _, one := range err.Unwrap() {
			lines = append(lines, describe(one))
		}
		if joined := errors.Join(err.Unwrap()...); joined.Error() == err.(error).Error() {
			return strings.Join(lines, "\n")
		}
	}
	return ui.Escape(err.Error())
}

func (s *session) run(version string) (err error) {
	cmd, words, args := findCommand(s.Args[1:])
	switch {
	case len(words) == 0 && (slices.Contains(args, "--version") || slices.Contains(args, "-v")):
		return s.print("mc version " + version)
	case len(s.Args) == 1 || slices.Contains(args, "--help") || slices.Contains(args, "-h"):
		return s.print(help(cmd))
	case cmd == nil:
		return usageError{unknownCommand(words)}
	}
	s.Options, err = unixtools.Parse(cmd.options+" "+globalOptions, args)
	if err == nil && !cmd.accepts(len(s.Operands)) {
		err = errors.New("the number of arguments is wrong")
	}
	if err != nil {
		return usageError{fmt.Errorf("%w\nUsage: %s", err, cmd.usage())}
	}
	s.verb, _, _ = strings.Cut(cmd.words[strings.LastIndex(cmd.words, " ")+1:], "|")
	if s.aliases, err = s.allAliases(); err != nil {
		return err
	}
	if s.http, err = s.newHTTP(); err != nil {
		return err
	}
	defer s.http.CloseIdleConnections()
	for _, option := range []string{"preserve", "disable-multipart"} { // the objects matter more than these
		if s.Has(option) {
			fmt.Fprintf(s.Err, "mc: --%s has no effect in this image\n", option)
		}
	}
	return cmd.run(s)
}

// switchedOn reads a global option that has a variable too.
func (s *session) switchedOn(option string) bool {
	return s.Has(option) || slices.Contains([]string{"1", "true", "on"}, strings.ToLower(s.Getenv("MC_"+strings.ToUpper(option))))
}

// operand returns "" for one that was left out.
func (s *session) operand(i int) string {
	if i < len(s.Operands) {
		return s.Operands[i]
	}
	return ""
}

func (s *session) print(text string) error {
	_, err := fmt.Fprintln(s.Out, text)
	return err
}

// report prints a result as text, or with --json as one line of JSON.
func (s *session) report(result fields, format string, args ...any) error {
	return s.reportText(result, s.sprintf(format, args...))
}

// reportText is report for text that is composed already, with sprintf or ui.EscapeJSON.
func (s *session) reportText(result fields, text string) error {
	if !s.switchedOn("json") {
		if text != "" {
			return s.print(text)
		}
		return nil
	}
	if result["status"] == nil {
		result["status"] = "success"
	}
	return ui.JSON(s.Out, result)
}

// sprintf escapes the arguments for a terminal.
func (s *session) sprintf(format string, args ...any) string {
	if s.onTerminal {
		return ui.Sprintf(format, args...)
	}
	return fmt.Sprintf(format, args...)
}

// withoutEmpty removes the fields that mc prints only with a value.
func withoutEmpty(result fields) fields {
	for name, value := range result {
		if text, _ := json.Marshal(value); slices.Contains([]string{`""`, "null", "[]", "{}", "false"}, string(text)) {
			delete(result, name)
		}
	}
	return result
}

func (s *session) readJSON(file string) (doc json.RawMessage, err error) {
	text, err := s.ReadFile(s.ctx, file)
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(bytes.TrimPrefix(text, []byte("\ufeff")), &doc); err != nil {
		return nil, fmt.Errorf("%s is not JSON: %w", file, err)
	}
	return doc, nil
}
