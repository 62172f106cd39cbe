package main

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"time"

	"github.com/spf13/cobra"

	"ashlar/s3gw/search"
	"ashlar/tools/find"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/signed"
)

type findFlags struct {
	where                endpointFlags
	tags, metadata       []string
	since, until         time.Time
	asJSON, noWait       bool
	start, stop, rebuild bool
}

func findCommand() *cobra.Command {
	var o findFlags
	cmd := &cobra.Command{
		Use:   "find BUCKET",
		Short: "Find objects by prefix, size, time, tag, metadata and storage class",
		Example: `  ashlar find photos --tag project=apollo
  ashlar find photos --prefix raw/ --min-size 100MB --until 90d
  ashlar find photos --meta camera --storage-class STANDARD_IA --json`,
		Long: `Find the current objects of a bucket that meet all conditions, sorted by key.

Values must match exactly; only metadata names and classes are case-insensitive. You can give --tag
and --meta ten times in total. Write = within a name as \=. Programs should use --json, because keys
with control characters are printed quoted. The result includes every previously acknowledged
write, and names the change feed position for which it is exact.

The first search creates the bucket's index and waits for it. The index is kept until --stop.
It takes two metadata rows for each object, and one more for each tag, metadata item and class
other than STANDARD. Writes do not wait for it. It is rebuilt after a restore or a recovery, or if
it lags by a day or 10,000,000 changes.

If a search has conditions on tags, metadata or a class other than STANDARD, the one with the fewest
matches decides its cost. But it scans all versions under the prefix if a NAME without a value matches
too many objects of the bucket: about 100,000, divided by the number of --tag and --meta flags.
A search without such conditions scans too, unless its range of sizes or its range of times matches
fewer than about 100,000 objects of the bucket.

A search is interrupted if too many keys that it has not reached change. It has 16 MiB to remember
them, divided equally among the bucket's partitions, and each key takes its length plus 80 bytes. A
search can also be interrupted after 15 minutes. It then prints its last key. Pass that key to
--after to search the rest of the bucket.

Searching needs ashlar:SearchBucket, which reveals object keys and lets its holder test tags and
metadata. Creating, dropping or rebuilding the index needs ashlar:SetBucketSearch.`,
		Args: exactArgs(1, "a bucket"),
		RunE: func(cmd *cobra.Command, args []string) error { return o.run(cmd, args[0]) },
	}
	f := cmd.Flags()
	f.String("prefix", "", "only keys that begin with this")
	f.String("min-size", "", "only objects of this `size` or more, such as 100MB")
	f.String("max-size", "", "only objects of this `size` or less; 0 finds empty ones")
	f.Var(momentFlag{&o.since}, "since", "only objects modified since this time or age")
	f.Var(momentFlag{&o.until}, "until", "only objects modified before this time")
	f.StringArrayVar(&o.tags, "tag", nil, "only objects with this tag, `NAME[=VALUE]`; may be repeated")
	f.StringArrayVar(&o.metadata, "meta", nil, "only objects with this user metadata, `NAME[=VALUE]`; may be repeated")
	f.String("storage-class", "", "only objects of this `class`")
	f.String("after", "", "only keys that sort after this `key`")
	f.Uint64("limit", 0, "print at most this many objects; 0 is all")
	f.BoolVar(&o.asJSON, "json", false, "print JSON lines")
	f.BoolVar(&o.noWait, "no-wait", false, "fail instead of waiting while the index is being built")
	f.BoolVar(&o.start, "start", false, "create the index without searching")
	f.BoolVar(&o.stop, "stop", false, "drop the index")
	f.BoolVar(&o.rebuild, "rebuild", false, "drop and rebuild the index")
	acceptSizes(cmd, "min-size", "max-size")
	o.where.add(cmd)
	return cmd
}

// conditions returns the parameters of the route, which have the names of the flags.
func (o *findFlags) conditions(cmd *cobra.Command) url.Values {
	q := url.Values{"tag": o.tags, "meta": o.metadata}
	for _, name := range []string{"prefix", "min-size", "max-size", "storage-class", "after", "limit"} {
		if f := cmd.Flag(name); f.Changed {
			q.Set(name, f.Value.String())
		}
	}
	for name, t := range map[string]time.Time{"since": o.since, "until": o.until} {
		if cmd.Flag(name).Changed {
			q.Set(name, t.UTC().Format(time.RFC3339Nano))
		}
	}
	return q
}

func (o *findFlags) run(cmd *cobra.Command, arg string) error {
	q := o.conditions(cmd)
	var action string
	for name, given := range map[string]bool{"start": o.start, "stop": o.stop, "rebuild": o.rebuild} {
		if given && (action != "" || q.Encode() != "") {
			return exit.Errorf(exit.Usage, "--start, --stop and --rebuild go neither together nor with conditions")
		} else if given {
			action = name
		}
	}
	c, bucket, err := o.where.bucketClient(arg)
	if err != nil {
		return err
	}
	if action != "" {
		return setSearchIndex(cmd, c, bucket, action)
	}
	waited, err := o.print(cmd, c, bucket, q)
	if signed.HasCode(err, "InvalidArgument") {
		return exit.With(exit.Usage, err)
	}
	if waited || !find.NoIndex(err) { // an index that somebody has just stopped is not started again
		return err
	}
	if err = setSearchIndex(cmd, c, bucket, "start"); err == nil {
		_, err = o.print(cmd, c, bucket, q)
	}
	return err
}

func setSearchIndex(cmd *cobra.Command, c *signed.Client, bucket, action string) error {
	if err := find.Set(cmd.Context(), c, bucket, action); err != nil {
		return fmt.Errorf("%s the search index: %w", action, err)
	}
	fmt.Fprintf(cmd.ErrOrStderr(), "%s: %s\n", bucket, map[string]string{
		"start":   "a search index is kept; `ashlar find " + bucket + " --stop` drops it",
		"stop":    "the search index is dropped",
		"rebuild": "the search index is being rebuilt",
	}[action])
	return nil
}

func (o *findFlags) print(cmd *cobra.Command, c *signed.Client, bucket string, q url.Values) (waited bool, err error) {
	out := bufio.NewWriter(cmd.OutOrStdout())
	bar := progress(cmd)
	defer bar.Clear()
	err = find.Search(cmd.Context(), c, bucket, q, func(l *search.Line) (err error) {
		if l.Type != search.Building {
			bar.Clear()
		}
		switch {
		case l.Type == search.Building:
			text := fmt.Sprintf("%s: the index is being built: %d objects read, %d changes behind, %d of %d partitions ready", bucket, l.Indexed, l.Behind, l.SlotsReady, l.Slots)
			if o.noWait {
				return errors.New(text + "; search again later")
			}
			if !waited {
				fmt.Fprintln(bar, text)
			}
			waited = true
			bar.Set(0, 0, "%s", text)
		case o.asJSON:
			_, err = fmt.Fprintln(out, find.JSON(l))
		case l.Type == search.Object:
			_, err = fmt.Fprintln(out, find.Text(l.Match))
		default:
			err = out.Flush()
			fmt.Fprintf(cmd.ErrOrStderr(), "%d found as of position %s\n", l.Matches, l.Position)
			if l.Truncated {
				fmt.Fprintln(cmd.ErrOrStderr(), "more objects match: raise --limit, or give the last key to --after")
			}
		}
		return err
	})
	errFlush := out.Flush() // also after an error, for the matches before it
	return waited, cmp.Or(err, errFlush)
}
