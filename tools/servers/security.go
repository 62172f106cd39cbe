package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"
)

const securityTablePage = "docs/reference/security.md"

// installation is a running store, installed in one of the ways that the manual describes.
type installation struct {
	*owner
	node string
	// disks are the files of its data disks, and system the folders with everything else.
	disks, system []string
	// suppliedKey: a copy must yield neither keys nor objects.
	suppliedKey bool
	// copyServes starts a copy with another root key and no other secret. It is nil if the data is on separate disks.
	copyServes func(context.Context) (bool, error)
	// recover destroys what loss describes, and brings the store back.
	recover func(context.Context) error
	loss    string
}

type way struct {
	name    string
	install func(context.Context) (*installation, error)
}

// securityTable crosses each way of installing with each question, and compares the answers with the manual.
func (c *cluster) securityTable(ctx context.Context) error {
	ways := slices.Concat([]way{{"`ashlar setup`", c.withSetup}, {"the example files, by hand", c.withExamples}}, c.imageWays(), []way{{"`ashlar dev`", c.withDev}})
	rows, errs := make([]string, len(ways)), make([]error, len(ways))
	begun := time.Now()
	var all sync.WaitGroup
	for i, w := range ways {
		all.Go(func() {
			cells, err := c.observe(ctx, w)
			result := "observed"
			if err != nil {
				result, errs[i] = "not observed", fmt.Errorf("%s: %w", w.name, err)
			}
			fmt.Printf("       %7v  %s: %v\n", time.Since(begun).Round(100*time.Millisecond), w.name, result)
			rows[i] = "| " + w.name + " | " + strings.Join(cells, " | ") + " |\n"
		})
	}
	all.Wait()
	if err := errors.Join(errs...); err != nil {
		return err
	}
	return c.showTable(strings.Join(rows, ""))
}

// observe returns the cells of a row. What must never happen is an error, so that -update cannot accept it.
func (c *cluster) observe(ctx context.Context, w way) (cells []string, err error) {
	in, err := w.install(ctx)
	if err == nil {
		err = until(ctx, 3*time.Minute, func() error { return in.ready(ctx) })
	}
	if err == nil {
		err = in.store(ctx)
	}
	if err != nil {
		return nil, err
	}
	stranger, err := in.stranger(ctx, c.net, in.node)
	if err != nil {
		return nil, err
	}
	system, err := in.copied(ctx)
	if err != nil {
		return nil, fmt.Errorf("a copy: %w", err)
	}
	if err := in.recover(ctx); err != nil {
		return nil, fmt.Errorf("the recovery: %w", err)
	}
	if err := until(ctx, 3*time.Minute, func() error { return errors.Join(in.read(ctx, in.root), in.read(ctx, in.user)) }); err != nil {
		return nil, fmt.Errorf("after the recovery: %w", err)
	}
	// Last, because the recovery proves that the disks have the metadata by now.
	if shown, err := in.search(in.disks...); err != nil {
		return nil, err
	} else if shown != nil {
		return nil, fmt.Errorf("the data disks show %v", shown)
	}
	return []string{stranger, "nothing", system, "objects and access keys, " + in.loss}, nil
}

func (in *installation) copied(ctx context.Context) (string, error) {
	shown, err := in.search(in.system...)
	if err != nil {
		return "", err
	}
	if in.copyServes != nil {
		serves, err := in.copyServes(ctx)
		if err != nil {
			return "", err
		}
		if serves {
			shown = append([]string{"**all objects**"}, shown...)
		}
	}
	names := []string{"object names", "tags", "user names"}
	if in.suppliedKey && slices.ContainsFunc(shown, func(s string) bool { return !slices.Contains(names, s) }) {
		return "", fmt.Errorf("despite the supplied key, it gives %v", shown)
	}
	if shown == nil {
		return "nothing", nil
	}
	return strings.Join(shown, ", "), nil
}

var tableRows = regexp.MustCompile(`(?m)^\| installation \|.*\n\|---.*\n((?:\|.*\n)*)`)

func (c *cluster) showTable(rows string) error {
	text, err := os.ReadFile(securityTablePage)
	if err != nil {
		return err
	}
	at := tableRows.FindSubmatchIndex(text)
	switch {
	case at == nil:
		return errors.New(securityTablePage + " has no table of installations")
	case c.update:
		return os.WriteFile(securityTablePage, slices.Concat(text[:at[2]], []byte(rows), text[at[3]:]), 0o644)
	case string(text[at[2]:at[3]]) != rows:
		return fmt.Errorf("%s has another table; -update writes this one:\n%s", securityTablePage, rows)
	}
	return nil
}
