package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
)

// checksOf runs a program that drives a client and records the result that it prints for each check:
// "ok NAME" or "FAILED NAME<tab>REASON". Its last line is "finished".
func (s *suite) checksOf(environment []string, program string, arguments ...string) {
	ctx, cancel := context.WithTimeout(s.ctx, 2*commandTimeout)
	defer cancel()
	c := s.start(ctx, environment, program, arguments...)
	var errs bytes.Buffer
	c.Stderr = &errs
	out, err := c.StdoutPipe()
	if err == nil {
		err = c.Start()
	}
	if err != nil {
		s.check("starts", err)
		return
	}
	finished := false
	for lines := bufio.NewScanner(out); lines.Scan(); {
		line := lines.Text()
		name, failed := strings.CutPrefix(line, "FAILED ")
		if failed {
			name, reason, _ := strings.Cut(name, "\t")
			s.check(name, errors.New(reason))
		} else if name, ok := strings.CutPrefix(line, "ok "); ok {
			s.check(name, nil)
		}
		finished = finished || line == "finished"
	}
	if err := c.Wait(); err != nil || !finished {
		s.check("runs to its end", fmt.Errorf("%w: %s", errors.Join(err, errors.New("see above")), errs.String()))
	}
}
