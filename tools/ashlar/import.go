package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ashlar/s3gw/s3"
	"ashlar/tools/identity"
	"ashlar/tools/internal/importer"
	"ashlar/tools/internal/minioiam"
	"ashlar/tools/signed"
)

type importFlags struct {
	importer.Options
	where           endpointFlags
	iamFile         string
	iamOnly, asJSON bool
}

func importCommand() *cobra.Command {
	var o importFlags
	cmd := &cobra.Command{
		Use:   "import URL",
		Short: "Copy buckets, versions and users from MinIO or another S3 store",
		Example: `  ashlar import https://minio.example:9000 --iam minio-iam-info.zip
  ashlar import https://minio.example:9000 --bucket photos --verify`,
		Long: `Copy buckets, versions and users from MinIO or another S3 store.

Set ASHLAR_SOURCE_ACCESS_KEY and ASHLAR_SOURCE_SECRET_KEY to the source's keys. The import
keeps versions, delete markers, times, ETags, metadata, tags, locks and bucket settings. It
never writes to the source, and never replaces what a client wrote to the destination.

Run it again to continue after an interruption or to copy what has changed. It lists what it
could not import, and then exits with code 1.`,
		Args: exactArgs(1, "the URL of the source"),
		RunE: func(cmd *cobra.Command, args []string) error { return o.run(cmd, args[0]) },
	}
	f := cmd.Flags()
	f.StringSliceVar(&o.Buckets, "bucket", nil, "import only these buckets (default all)")
	f.StringVar(&o.iamFile, "iam", "", "also import users, policies and keys from this `file` of mc admin cluster iam export")
	f.BoolVar(&o.iamOnly, "iam-only", false, "import no buckets")
	f.StringVar(&o.Source.Region, "source-region", "us-east-1", "region to sign for at the source")
	f.IntVar(&o.Parallel, "parallel", 16, "transfers at once")
	f.BoolVar(&o.DryRun, "dry-run", false, "count the missing versions, and change nothing")
	f.BoolVar(&o.Quick, "quick", false, "do not check imported versions for changed tags and locks")
	f.BoolVar(&o.Verify, "verify", false, "afterwards read all data from both sides and compare it")
	f.BoolVar(&o.IgnoreETags, "ignore-etags", false, "accept data that does not match its ETag, for sources whose ETags are not MD5 digests")
	f.BoolVar(&o.asJSON, "json", false, "print a JSON line for each difference, and one with the totals")
	o.where.add(cmd)
	return cmd
}

func (o *importFlags) check(source string) error {
	u, err := url.Parse(source)
	o.Source.AccessKey, o.Source.SecretKey = os.Getenv("ASHLAR_SOURCE_ACCESS_KEY"), os.Getenv("ASHLAR_SOURCE_SECRET_KEY")
	o.Source.Token = os.Getenv("ASHLAR_SOURCE_SESSION_TOKEN")
	switch {
	case err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" || u.User != nil || u.RawQuery != "":
		return errors.New("the source must be a URL without keys, such as https://minio.example:9000")
	case o.Source.AccessKey == "" || o.Source.SecretKey == "":
		return errors.New("no keys for the source: set ASHLAR_SOURCE_ACCESS_KEY and ASHLAR_SOURCE_SECRET_KEY")
	case o.Parallel < 1 || o.Parallel > 1024:
		return fmt.Errorf("--parallel is %d: want 1 to 1024", o.Parallel)
	case o.iamOnly && o.iamFile == "":
		return errors.New("--iam-only needs --iam FILE")
	case o.DryRun && o.Verify:
		return errors.New("--dry-run reads no data: leave it out to use --verify")
	}
	if bucket := strings.Trim(u.Path, "/"); bucket != "" {
		o.Buckets = append(o.Buckets, bucket)
	}
	for _, name := range o.Buckets {
		if _, err := s3.ParseBucket(name); err != nil {
			return fmt.Errorf("%q is not a bucket name: want one such as photos, without a prefix", name)
		}
	}
	o.Source.Endpoint = u.Scheme + "://" + u.Host
	access, secret, err := o.where.keys()
	o.Destination = signed.Client{Endpoint: o.where.url, Keys: signed.Keys{AccessKey: access, SecretKey: secret, Region: o.where.region}}
	if access == os.Getenv("AWS_ACCESS_KEY_ID") {
		o.Destination.Token = os.Getenv("AWS_SESSION_TOKEN")
	}
	if err == nil && strings.TrimSuffix(o.where.url, "/") == o.Source.Endpoint {
		err = errors.New("source and destination are the same: name Ashlar's gateway with --endpoint")
	}
	return err
}

func (o *importFlags) run(cmd *cobra.Command, source string) (err error) {
	if err := o.check(source); err != nil {
		return withCode(exitUsage, err)
	}
	var export *minioiam.Export
	if o.iamFile != "" {
		if export, err = minioiam.Read(o.iamFile); err != nil {
			return withCode(exitUsage, err)
		}
	}
	out, counts, began := cmd.OutOrStdout(), map[string]int{}, time.Now()
	var lost error // a list of failures must not be incomplete unnoticed
	report := func(n importer.Notice) {
		counts[n.Type]++
		lost = cmp.Or(lost, o.printNotice(out, n))
	}
	im := importer.New(o.Options, report)
	if !o.iamOnly {
		stop := showImport(cmd.ErrOrStderr(), im, began)
		err = im.Run(cmd.Context())
		stop()
	}
	var users *minioiam.Totals
	if err == nil && export != nil && !o.DryRun {
		to := &o.Destination
		client := &identity.Client{URL: to.Endpoint, Region: to.Region, AccessKey: to.AccessKey, SecretKey: to.SecretKey, Token: to.Token}
		users = &minioiam.Totals{}
		*users, err = export.Apply(cmd.Context(), client, o.Source.AccessKey, func(item, reason string, failed bool) {
			report(importer.Notice{Type: map[bool]string{true: importer.Failed, false: importer.Changed}[failed], Item: item, Reason: reason})
		})
	}
	if err = cmp.Or(err, lost); err == nil {
		err = o.printTotals(out, im, users, counts, began)
	}
	if n := counts[importer.Failed]; err == nil && n > 0 {
		err = fmt.Errorf("%d of the items failed: remove the causes listed above and run the import again", n)
	}
	return err
}

// showImport prints the progress until stop is called.
func showImport(w io.Writer, im *importer.Import, began time.Time) (stop func()) {
	tick, done := time.NewTicker(5*time.Second), make(chan struct{})
	go func() {
		defer tick.Stop()
		for {
			select {
			case <-done:
				return
			case <-tick.C:
				fmt.Fprintln(w, importProgress(im, "copied", began))
			}
		}
	}()
	return func() { done <- struct{}{} }
}

func importProgress(im *importer.Import, verb string, began time.Time) string {
	mb, took := float64(im.Bytes.Load())/1e6, time.Since(began)
	return fmt.Sprintf("%d buckets done in %v: %d versions %s (%.1f MB), %d already there, %d updated",
		im.Buckets.Load(), took.Round(time.Second/10), im.Copied.Load(), verb, mb, im.Present.Load(), im.Updated.Load())
}

func (o *importFlags) printNotice(out io.Writer, n importer.Notice) error {
	if o.asJSON {
		return json.NewEncoder(out).Encode(n)
	}
	what := strings.TrimSpace(n.Bucket + " " + n.Item)
	if n.Key != "" {
		what = fmt.Sprintf("%s %q version %s", n.Bucket, n.Key, n.Version)
	}
	_, err := out.Write(signed.Printable(fmt.Appendf(nil, "%s %s: %s\n", n.Type, what, n.Reason)))
	return err
}

func (o *importFlags) printTotals(out io.Writer, im *importer.Import, users *minioiam.Totals, counts map[string]int, began time.Time) error {
	failed, changed, extra := counts[importer.Failed], counts[importer.Changed], counts[importer.Extra]
	if o.asJSON {
		return json.NewEncoder(out).Encode(map[string]any{"type": "end", "dry_run": o.DryRun, "buckets": im.Buckets.Load(), "copied": im.Copied.Load(),
			"bytes": im.Bytes.Load(), "present": im.Present.Load(), "updated": im.Updated.Load(), "failed": failed, "changed": changed, "extra": extra, "iam": users})
	}
	text := importProgress(im, map[bool]string{true: "to copy", false: "copied"}[o.DryRun], began) + "\n"
	if users != nil {
		text += fmt.Sprintf("%d users, %d groups, %d policies, %d access keys\n", users.Users, users.Groups, users.Policies, users.Keys)
	}
	_, err := fmt.Fprintf(out, "%s%d failed, %d changed, %d only at the destination\n", text, failed, changed, extra)
	return err
}
