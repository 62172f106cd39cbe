package main

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"ashlar/s3gw/s3"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/cli/ui"
	"ashlar/tools/internal/importer"
)

const keepDaysMax = 3650

var acceptCode = regexp.MustCompile(`^[0-9a-f]{12}$`)

// checkOrigin checks the flags that say which source it is, and where its buckets go.
func (o *importFlags) checkOrigin() error {
	if o.Directory != "" && (len(o.renames) > 0 || o.Prefix != "") {
		return errors.New("--rename and --bucket-prefix are for S3 sources: a directory is loaded into the bucket of --bucket")
	}
	o.Rename = map[string]string{}
	for _, pair := range o.renames {
		from, to, _ := strings.Cut(pair, "=")
		if _, err := s3.ParseBucket(to); err != nil || from == "" {
			return fmt.Errorf("--rename %q: want two bucket names, such as backups=backups-west", pair)
		} else if o.Rename[from] != "" && o.Rename[from] != to {
			return fmt.Errorf("--rename gives the bucket %q two names: leave one out", from)
		}
		o.Rename[from] = to
	}
	if _, err := s3.ParseBucket(o.Prefix + "abc"); err != nil {
		return fmt.Errorf("--bucket-prefix %q cannot begin a bucket name: want one such as west-", o.Prefix)
	}
	for _, code := range o.Accept {
		if !acceptCode.MatchString(code) {
			return fmt.Errorf("--accept-source-change %q is no code: give the 12 digits that a line beginning with stop names", code)
		}
	}
	if err := o.checkMovedFrom(); err != nil {
		return err
	}
	return o.checkKeepDays()
}

// checkMovedFrom gives --moved-from the form that the records have.
func (o *importFlags) checkMovedFrom() error {
	switch u, err := url.Parse(o.MovedFrom); {
	case o.MovedFrom == "":
	case filepath.IsAbs(o.MovedFrom):
		host, _ := os.Hostname() // the path alone is a name too
		o.MovedFrom = (&url.URL{Scheme: "file", Host: host, Path: filepath.Clean(o.MovedFrom)}).String()
	case err != nil || u.User != nil || !slices.Contains([]string{"http", "https", "file"}, u.Scheme):
		return errors.New("--moved-from must be a URL without keys, or an absolute path")
	case u.Scheme != "file":
		o.MovedFrom = u.Scheme + "://" + u.Host
	}
	return nil
}

func (o *importFlags) checkKeepDays() error {
	if o.KeepDays < 0 || o.KeepDays > keepDaysMax {
		return fmt.Errorf("--keep-days is %d: want 0 to %d", o.KeepDays, keepDaysMax)
	} else if o.KeepDays == 0 {
		o.KeepDays = importer.KeepNothing
	}
	return nil
}

// question is what a run asks before its first change.
func (o *importFlags) question(removals, replacements int64) string {
	what := "Remove " + ui.Count(int(removals), "item")
	if removals == 0 {
		what = "Replace " + ui.Count(int(replacements), "object") + " with the source's"
	} else if replacements > 0 {
		what += ", and replace " + ui.Count(int(replacements), "object") + " with the source's"
	}
	if !o.Final || o.KeepDays == importer.KeepNothing {
		return what + " permanently?"
	}
	return what + "? This can be undone for " + ui.Count(o.KeepDays, "day") + "."
}

// importOnly are the flags that mean nothing to an undo.
var importOnly = strings.Fields(`accept-difference accept-etag-mismatch accept-removals accept-source-change
	bucket bucket-prefix final iam iam-only key-list moved-from quick rename verify`)

func (o *importFlags) checkUndo(cmd *cobra.Command, args []string) (err error) {
	cmd.Flags().Visit(func(f *pflag.Flag) {
		if slices.Contains(importOnly, f.Name) {
			err = fmt.Errorf("--undo brings back a whole run: leave out --%s", f.Name)
		}
	})
	switch {
	case err != nil:
		return err
	case len(args) > 0:
		return errors.New("--undo needs no source: leave it out")
	case o.undo == "":
		return errors.New("--undo needs the run that a final run has printed, or last")
	case o.Parallel < 1 || o.Parallel > 1024:
		return fmt.Errorf("--parallel is %d: want 1 to 1024", o.Parallel)
	}
	if err := o.checkKeepDays(); err != nil {
		return err
	}
	to, err := o.where.signedClient()
	o.Destination = *to
	return err
}

func (o *importFlags) runUndo(cmd *cobra.Command, args []string) error {
	if err := o.checkUndo(cmd, args); err != nil {
		return exit.With(exit.Usage, err)
	}
	out, counts := cmd.OutOrStdout(), map[string]int{}
	var lost error
	o.Identities, _ = o.identities(cmd.Context(), nil)
	im := importer.New(o.Options, func(n importer.Notice) {
		counts[n.Type]++
		n.ID = "" // an undo accepts no acknowledgements
		err := o.printNotice(out, n)
		if lost == nil {
			lost = err
		}
	})
	err := im.Undo(cmd.Context(), o.undo)
	if err = cmp.Or(err, lost); err != nil {
		return err
	}
	restored, failed := counts[importer.Restore], counts[importer.Failed]
	verb := "restored"
	if o.DryRun {
		verb = "to restore"
	}
	if o.asJSON {
		err = ui.JSON(out, map[string]any{"type": "end", "dry_run": o.DryRun, "restored": restored, "present": im.Present.Load(), "failed": failed, "undo": im.UndoID()})
	} else {
		_, err = fmt.Fprintf(out, "%d %s, %d already there, %d failed\n", restored, verb, im.Present.Load(), failed)
	}
	if err == nil && failed > 0 {
		err = fmt.Errorf("%d of the items failed: remove the causes listed above and run the undo again", failed)
	}
	return err
}
