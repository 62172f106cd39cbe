package main

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"ashlar"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/textfile"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/cli/ui"
	"ashlar/tools/internal/importer"
	"ashlar/tools/internal/importer/minioiam"
)

type importFlags struct {
	importer.Options
	where             endpointFlags
	iamFile, keysFile string
	signOnFile        string
	sourceKeyFile     string
	undo              string
	renames           []string
	iamOnly, asJSON   bool
}

func importCommand() *cobra.Command {
	var o importFlags
	cmd := &cobra.Command{
		Use:   "import URL|DIR",
		Short: "Copy buckets, versions and users from MinIO or another S3 store, or load a directory",
		Example: `  ashlar import https://minio.example:9000 --iam minio-iam-info.zip
  ashlar import https://minio.example:9000 --bucket photos --verify
  ashlar import https://minio.example:9000 --iam minio-iam-info.zip --final
  ashlar import https://second.example:9000 --rename backups=backups-west
  ashlar import --undo last
  ashlar import /srv/photos --bucket photos`,
		Long: `Copy buckets, versions and users from MinIO or another S3 store, or load a directory.

Set ASHLAR_SOURCE_ACCESS_KEY and ASHLAR_SOURCE_SECRET_KEY to the source's keys, or name them with
--source-key-file. The import keeps versions, delete markers, times, ETags, metadata, tags, locks
and bucket settings. It never writes to the source. At the destination, it changes only what came
from the same source, and never what a client wrote or what came from another source. If the source,
its key or its buckets are not those of earlier runs, it stops before any change, and prints a code
for --accept-source-change.

A directory needs --bucket. Its files keep their paths and modification times, and get content
types by their extensions. Symbolic links and special files are listed, and not imported.

Run the import again to continue after an interruption or to copy what has changed. A run lists what
it could not import, and then exits with code 1. Only a run with --final deletes objects.

--final is the cut-over, once the applications no longer write to the source. It lists and then
removes what earlier runs brought and the source no longer has, and activates the lifecycle rules.
If it exits with code 0, each key has the same current version on both sides, apart from differences
that you have accepted. --undo brings back what a final run removed or replaced. On a terminal, a run
asks before it removes anything.`,
		Args: func(cmd *cobra.Command, args []string) error {
			if cmd.Flags().Changed("undo") {
				return nil // checkUndo has the better message
			}
			return exactArgs(1, "the URL of the source, or a directory")(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if cmd.Flags().Changed("undo") {
				return o.runUndo(cmd, args)
			}
			return withHeapFloor(func() error { return o.run(cmd, args[0]) })
		},
	}
	f := cmd.Flags()
	f.StringSliceVar(&o.Buckets, "bucket", nil, "import only these buckets (default all); for a directory, the bucket to load it into")
	f.StringVar(&o.iamFile, "iam", "", "also import users, policies and keys from this `file` of mc admin cluster iam export")
	f.StringVar(&o.signOnFile, "sign-on-file", "", "write MinIO's LDAP and OpenID Connect settings to this new `file`, as tables for gateway.toml")
	f.StringVar(&o.sourceKeyFile, "source-key-file", "", "`file` with the source's access key and its secret on two lines, or - for standard input")
	f.BoolVar(&o.iamOnly, "iam-only", false, "import no buckets")
	f.StringVar(&o.Source.Region, "source-region", "us-east-1", "region to sign for at the source")
	f.IntVar(&o.Parallel, "parallel", 16, "transfers at once")
	f.BoolVar(&o.DryRun, "dry-run", false, "print what the run would print, and change nothing")
	f.BoolVar(&o.Final, "final", false, "the cut-over: also remove what the source no longer has, and activate lifecycle rules")
	f.Int64Var(&o.AllowRemovals, "accept-removals", 0, "with --final, make up to this `number` of removals although the source looks implausibly empty, and accept an --iam export in which up to this many users are missing or have other secrets; if earlier runs have stopped for these reasons, accept only what they showed")
	f.StringSliceVar(&o.Acknowledge, "accept-difference", nil, "accept the difference with this `id`, in this run and in later ones; the id ends its line")
	f.StringSliceVar(&o.Accept, "accept-source-change", nil, "continue despite the change for which a stopped run has printed this `code`")
	f.StringSliceVar(&o.renames, "rename", nil, "give a bucket another name at the destination, as `OLD=NEW`")
	f.StringVar(&o.Prefix, "bucket-prefix", "", "at the destination, put this `prefix` before each bucket name that --rename does not change")
	f.StringVar(&o.MovedFrom, "moved-from", "", "former `URL` or path of this source; the run then offers to continue the earlier runs")
	f.IntVar(&o.KeepDays, "keep-days", importer.DefaultKeepDays, "keep what a final run removes or replaces for this `number` of days; 0 allows no undo")
	f.StringVar(&o.undo, "undo", "", "bring back what this `run` has removed or replaced: its id, several ids separated by commas, or last for the latest")
	addYes(cmd)
	f.StringVar(&o.keysFile, "key-list", "", "also import objects that the source does not list; this `file` names one BUCKET/KEY a line")
	f.BoolVar(&o.Quick, "quick", false, "do not check imported versions for changed tags and locks")
	f.BoolVar(&o.Verify, "verify", false, "afterwards read all data from both sides and compare it")
	f.BoolVar(&o.IgnoreETags, "accept-etag-mismatch", false, "accept data that does not match its ETag, for sources whose ETags are not MD5 digests")
	f.BoolVar(&o.asJSON, "json", false, "print a JSON line for each difference, and one with the totals")
	o.where.add(cmd)
	return cmd
}

func (o *importFlags) checkDirectory(source string) error {
	switch info, err := os.Stat(source); {
	case err != nil: // without the argument, which may have keys in it
		return fmt.Errorf("the source must be a directory, or a URL such as https://minio.example:9000: %w", errors.Unwrap(err))
	case !info.IsDir():
		return fmt.Errorf("%q is not a directory: name the one that contains the files", source)
	case len(o.Buckets) != 1:
		return errors.New("a directory is loaded into one bucket: name it with --bucket NAME")
	case o.iamFile != "" || o.iamOnly || o.keysFile != "" || o.IgnoreETags:
		return errors.New("--iam, --iam-only, --key-list and --accept-etag-mismatch are for S3 sources: leave them out for a directory")
	}
	o.Directory = source
	return nil
}

// readSourceKey needs no variables with --source-key-file: a container has no shell to set them.
func (o *importFlags) readSourceKey(in io.Reader) (err error) {
	var text []byte
	switch o.sourceKeyFile {
	case "":
		o.Source.AccessKey, o.Source.SecretKey = os.Getenv("ASHLAR_SOURCE_ACCESS_KEY"), os.Getenv("ASHLAR_SOURCE_SECRET_KEY")
		o.Source.Token = os.Getenv("ASHLAR_SOURCE_SESSION_TOKEN")
		return nil
	case "-":
		if text, err = io.ReadAll(io.LimitReader(in, 64*ashlar.KiB)); err == nil {
			text = bytes.TrimPrefix(text, []byte("\uFEFF"))
		}
	default:
		text, err = textfile.Read(o.sourceKeyFile)
	}
	if err != nil {
		return fmt.Errorf("--source-key-file: %w", err)
	}
	lines := strings.Split(strings.TrimSpace(string(text)), "\n")
	if len(lines) != 2 {
		return errors.New("--source-key-file: want two lines, the access key and its secret. With -, kubectl exec and docker exec need -i")
	}
	o.Source.AccessKey, o.Source.SecretKey = strings.TrimSpace(lines[0]), strings.TrimSpace(lines[1])
	return nil
}

func (o *importFlags) checkSource(source string) error {
	if !strings.Contains(source, "://") {
		return o.checkDirectory(source)
	}
	u, err := url.Parse(source)
	switch {
	case err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" || u.User != nil || u.RawQuery != "":
		return errors.New("the source must be a URL without keys, such as https://minio.example:9000")
	case o.Source.AccessKey == "" || o.Source.SecretKey == "":
		return errors.New("no keys for the source: set ASHLAR_SOURCE_ACCESS_KEY and ASHLAR_SOURCE_SECRET_KEY, or use --source-key-file")
	}
	if bucket := strings.Trim(u.Path, "/"); bucket != "" {
		o.Buckets = append(o.Buckets, bucket)
	}
	o.Source.Endpoint = u.Scheme + "://" + u.Host
	return nil
}

func (o *importFlags) check(source string) error {
	err := o.checkSource(source)
	switch {
	case err != nil:
		return err
	case o.Parallel < 1 || o.Parallel > 1024:
		return fmt.Errorf("--parallel is %d: want 1 to 1024", o.Parallel)
	case o.iamOnly && o.iamFile == "":
		return errors.New("--iam-only needs --iam FILE")
	case o.DryRun && o.Verify:
		return errors.New("--dry-run reads no data: leave it out to use --verify")
	case o.Final && o.Quick:
		return errors.New("--final compares all tags and locks: leave out --quick")
	case o.AllowRemovals < 0 || o.AllowRemovals > 0 && !o.Final:
		return errors.New("--accept-removals needs --final and a positive number")
	}
	if err := o.checkOrigin(); err != nil {
		return err
	}
	for _, id := range o.Acknowledge {
		if !importer.IsDifferenceID(id) {
			return fmt.Errorf("--accept-difference %q is no id: give the 12 digits in brackets at the end of the difference's line", id)
		}
	}
	if err := o.checkSignOnFile(); err != nil {
		return err
	}
	if o.keysFile != "" {
		if o.Keys, err = importer.ReadKeys(o.keysFile); err != nil {
			return err
		}
	}
	for _, name := range o.Buckets {
		if _, err := s3.ParseBucket(name); err != nil && o.Rename[name] == "" {
			return fmt.Errorf("%q is not a bucket name: want one such as photos, without a prefix", name)
		}
	}
	to, err := o.where.signedClient()
	o.Destination = *to
	if err == nil && o.Directory == "" && strings.TrimSuffix(o.where.url, "/") == o.Source.Endpoint {
		err = errors.New("source and destination are the same: name Ashlar's gateway with --endpoint")
	}
	return err
}

func (o *importFlags) run(cmd *cobra.Command, source string) (err error) {
	if err := o.readSourceKey(cmd.InOrStdin()); err != nil {
		return exit.With(exit.Usage, err)
	}
	if err := o.check(source); err != nil {
		return exit.With(exit.Usage, err)
	}
	var export *minioiam.Export
	if o.iamFile != "" {
		if export, err = minioiam.Read(o.iamFile); err != nil {
			return exit.With(exit.Usage, err)
		}
	}
	out, counts, began := cmd.OutOrStdout(), map[string]int{}, time.Now()
	bar := progress(cmd)
	var lost error // a list of failures must not be incomplete unnoticed
	var screen sync.Mutex
	report := func(n importer.Notice) {
		screen.Lock()
		defer screen.Unlock()
		bar.Clear()
		counts[n.Type]++
		err := o.printNotice(out, n)
		if lost == nil {
			lost = err
		}
	}
	var im *importer.Import
	o.Confirm = func(removals int64) error {
		screen.Lock()
		defer screen.Unlock()
		bar.Clear()
		if lost != nil || saidYes(cmd) || !ui.IsTerminal(cmd.InOrStdin()) {
			return lost
		}
		to := out
		if !ui.IsTerminal(out) { // the question must not go only into a log
			to = cmd.ErrOrStderr()
		}
		return confirm(cmd.Context(), bufio.NewReader(cmd.InOrStdin()), to, o.question(removals, im.Replacements.Load()), "nothing was changed")
	}
	var users *minioiam.Totals
	o.Identities, users = o.identities(cmd.Context(), export)
	o.IdentitiesOnly = o.iamOnly
	if cache, err := os.UserCacheDir(); err == nil {
		o.ShownDir = filepath.Join(cache, "ashlar-import")
	}
	im = importer.New(o.Options, report)
	err = bar.During(func() error { return im.Run(cmd.Context()) }, func() {
		screen.Lock()
		defer screen.Unlock()
		bar.Set(0, 0, "%s", importProgress(im, "copied", began))
	})
	if free, need := im.Target.FreeBytes, uint64(im.Bytes.Load()); err == nil && o.DryRun && free != nil && need > *free {
		report(importer.Notice{Type: importer.Failed, Item: "space", Reason: fmt.Sprintf("%s are to copy, and %s are free: add disks first", ashlar.FormatSize(need), ashlar.FormatSize(*free))})
	}
	if err == nil && o.Final && export == nil && o.Directory == "" {
		report(importer.Notice{Type: importer.Changed, Item: "identities", Reason: "users, policies and keys were not compared: for MinIO, give a new export with --iam"})
	}
	if err = cmp.Or(err, lost); err == nil {
		err = o.printTotals(out, im, users, counts, began)
	}
	if n := counts[importer.Failed]; err == nil && n > 0 {
		err = fmt.Errorf("%d of the items failed: remove the causes listed above and run the import again, or accept a difference with --accept-difference ID", n)
	}
	return err
}

func importProgress(im *importer.Import, verb string, began time.Time) string {
	mb, took := float64(im.Bytes.Load())/1e6, time.Since(began)
	return fmt.Sprintf("%d buckets done in %v: %d versions %s (%.1f MB), %d already there, %d updated",
		im.Buckets.Load(), took.Round(time.Second/10), im.Copied.Load(), verb, mb, im.Present.Load(), im.Updated.Load())
}

func (o *importFlags) printNotice(out io.Writer, n importer.Notice) error {
	if o.asJSON {
		return ui.JSON(out, n)
	}
	what := strings.TrimSpace(n.Bucket + " " + n.Item)
	if n.Key != "" {
		what = fmt.Sprintf("%s %q", n.Bucket, n.Key)
	}
	if n.Version != "" {
		what += " version " + n.Version
	}
	if n.ID != "" {
		n.Reason += " [" + n.ID + "]"
	}
	_, err := fmt.Fprintln(out, ui.Escape(strings.TrimSpace(n.Type+" "+what)+": "+n.Reason))
	return err
}

func (o *importFlags) printTotals(out io.Writer, im *importer.Import, users *minioiam.Totals, counts map[string]int, began time.Time) error {
	failed, changed, extra := counts[importer.Failed], counts[importer.Changed], counts[importer.Extra]
	if o.asJSON {
		return ui.JSON(out, map[string]any{"type": "end", "dry_run": o.DryRun, "buckets": im.Buckets.Load(), "copied": im.Copied.Load(),
			"bytes": im.Bytes.Load(), "present": im.Present.Load(), "updated": im.Updated.Load(), "failed": failed, "changed": changed, "extra": extra, "iam": users,
			"acknowledged": counts[importer.Acknowledged], "undo": im.UndoID(), "final": o.Final, "removed": im.Removed.Load(), "free_bytes": im.Target.FreeBytes})
	}
	copied, removed := "copied", "removed"
	if o.DryRun {
		copied, removed = "to copy", "to remove"
	}
	text := importProgress(im, copied, began) + "\n"
	if n := im.Removed.Load(); n > 0 {
		text += fmt.Sprintf("%s %s\n", ui.Count(int(n), "version"), removed)
	}
	if id := im.UndoID(); id != "" {
		text += "To undo: ashlar import --undo " + id + "\n"
	}
	if free := im.Target.FreeBytes; o.DryRun && free != nil {
		text += fmt.Sprintf("%s to copy, %s free at the destination\n", ashlar.FormatSize(im.Bytes.Load()), ashlar.FormatSize(*free))
	}
	if users != nil {
		text += fmt.Sprintf("%d users, %d groups, %d policies, %d access keys\n", users.Users, users.Groups, users.Policies, users.Keys)
	}
	if n := counts[importer.Acknowledged]; n > 0 {
		text += ui.Count(n, "difference") + " acknowledged\n"
	}
	_, err := fmt.Fprintf(out, "%s%d failed, %d changed, %d only at the destination\n", text, failed, changed, extra)
	return err
}
