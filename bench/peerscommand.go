package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ashlar"
	"ashlar/bench/internal/installed"
	"ashlar/bench/peers"
)

// startFlags describe the servers of --start-in.
var startFlags = []string{"minio", "seaweedfs", "other-ashlar", "one-process", "floor", "read-cache", "hosts", "use-tls", "encryption", "compression"}

func peersCommand() *cobra.Command {
	o := peers.Options{}
	var rows, content []string
	var page, save, from string
	var start installed.Options
	c := &cobra.Command{
		Use:   "peers SERVERS.toml",
		Short: "Compare running S3 servers in alternating rounds, and write a report",
		Long: `Compare S3 servers that are already running. In each round every server runs each row once,
which is called a turn. The turns of a row are back to back, so that a temporary slowdown affects
all servers. The first server of the file is compared with each other one.

SERVERS.toml has a table for each server:

  [[server]]
  name = "MinIO"
  about = "four drives, EC:2"             # optional, for the reader of the page
  endpoints = ["http://127.0.0.1:9000"]
  access-key = "…"
  secret-key = "…"
  pids = [4242]                           # whose CPU time counts, with their children
  # region = "us-east-1"
  # ca-file = "ca.pem"                    # or insecure = true
  # bucket = "bench"                      # if these keys may not create buckets
  # metrics = ["http://127.0.0.1:7203/metrics"] # of Ashlar's daemons, to count device requests
  # disks = "/var/tmp/minio"              # in place of metrics: the DIR of "ashlar bench disks"

A row is an operation of "ashlar bench s3", the size of its objects and a number of clients.
"--row all" adds head, list, delete, copy, multipart, and put and get with a single client, to the
default rows.
"--row rebuild" measures get and put while a server rebuilds a disk that was destroyed and replaced
by a blank one. That needs --start-in, and a turn fails unless the rebuild outlasts it.

What is stored is removed after each turn, also when the run is interrupted.

With --start-in in place of SERVERS.toml, the command starts the servers itself, on files in a
temporary directory: Ashlar as separate processes, the same cluster in one process, and the
programs of --minio, --seaweedfs and --other-ashlar. All get the same number of hosts, TLS and
encryption. The command checks that these are in effect, and prints what still differs. Ashlar has
the other settings of "ashlar setup" on SSDs, except that its read cache is off.

The floor is an HTTP server that does only the required hashes, ciphers and device I/O. Each row
shows Ashlar's CPU time as a multiple of the floor's.`,
		Example: `  ashlar bench peers servers.toml --save peers.json
  ashlar bench peers servers.toml --row put:4KiB:64 --row get:4KiB:64 --rounds 10
  ashlar bench peers --start-in /var/tmp --minio /usr/local/bin/minio --row all
  ashlar bench peers --start-in /var/tmp --hosts 1 --use-tls none --encryption none --seaweedfs ./weed
  ashlar bench peers --load peers.json --page again.html`,
		Args: cobra.MaximumNArgs(1),
	}
	c.RunE = func(c *cobra.Command, args []string) (err error) {
		switch {
		case start.Dir == "" && slices.ContainsFunc(startFlags, c.Flags().Changed):
			return fmt.Errorf("--%s need --start-in with a directory for the servers' data", strings.Join(startFlags, ", --"))
		case start.Dir != "" && (len(args) > 0 || from != ""):
			return errors.New("--start-in starts its own servers: it takes neither SERVERS.toml nor --load")
		case from != "" && (len(args) > 0 || save != ""):
			return errors.New("--load shows a saved comparison: it takes neither SERVERS.toml nor --save")
		case from != "":
			saved, err := peers.Load(from)
			if err != nil {
				return err
			}
			return show(c, saved, page, "")
		case len(args) == 0 && start.Dir == "":
			return errors.New("want SERVERS.toml, or --load with a saved comparison")
		}
		if o.Rows, err = parseRows(rows); err != nil {
			return err
		}
		if start.Dir == "" && slices.ContainsFunc(o.Rows, func(r peers.Row) bool { return r.Rebuild }) {
			return errors.New("the rows of a rebuild destroy a disk, so they need the servers of --start-in")
		}
		if err := useContent(content, &o, &start); err != nil {
			return err
		}
		o.Command = typed()
		if start.Dir != "" {
			return startPeers(c, start, o, page, save)
		}
		if o.Servers, err = peers.ReadServers(args[0]); err != nil {
			return err
		}
		return runPeers(c, o, page, save)
	}
	f := c.Flags()
	f.StringSliceVar(&rows, "row", defaultRows, "operation:size:clients, with :rebuild for get and put; or all, or rebuild; repeatable")
	f.IntVar(&o.Rounds, "rounds", 6, "number of rounds; ratios are rated only with four or more; the order of the servers reverses in each round, so use an even number")
	f.DurationVar(&o.Duration, "duration", 10*time.Second, "length of each turn")
	f.IntVar(&o.Count, "count", 0, "end a turn after this many operations, regardless of time")
	f.DurationVar(&o.Warmup, "warmup", 2*time.Second, "work before each turn, not measured")
	f.IntVar(&o.Objects, "objects", 0, "objects that get, head and copy rows read from (default as many as make 1 GiB, up to 2000, but at least two for each client)")
	f.Int64Var(&o.ReadBytesMax, "read-max", 0, "limit on the bytes that a turn stores to read from, or reads back, for example 256MiB")
	f.Int64Var(&o.RebuildBytes, "rebuild-size", ashlar.GiB, "bytes that a turn stores before the server loses a disk")
	f.DurationVar(&o.Timeout, "timeout", 30*time.Second, "maximum wait for the next bytes of a request")
	f.StringVar(&start.Dir, "start-in", "", "start the servers, with their data in a temporary directory in `DIR`")
	f.StringVar(&start.MinIO, "minio", "", "with --start-in: also run this `PROGRAM` as MinIO; needs root, for a network namespace")
	f.StringVar(&start.SeaweedFS, "seaweedfs", "", "with --start-in: also run this `PROGRAM` as SeaweedFS; needs root, for a network namespace")
	f.BoolVar(&start.OneProcess, "one-process", true, "with --start-in: also run Ashlar's cluster in one process")
	f.BoolVar(&start.Floor, "floor", true, "with --start-in: also run the floor")
	f.BoolVar(&start.ReadCache, "read-cache", false, "with --start-in: let Ashlar cache frequently read data, as an installed one does")
	f.IntVar(&start.Hosts, "hosts", 3, "number of hosts of each server of --start-in: 1 with 4+2, or 3 with 8+4")
	f.StringVar(&start.TLS, "use-tls", installed.TLSAll, "with --start-in: the connections that use TLS: all, internal or none")
	f.StringVar(&start.Encryption, "encryption", installed.SSES3, "with --start-in: encryption of objects: sse-s3, sse-kms or none")
	f.BoolVar(&start.Compress, "compression", false, "with --start-in: let the servers compress; a plain Ashlar replaces the floor")
	f.StringArrayVar(&content, "content", nil, "cut the objects from the files at `PATH` instead of random data; repeatable")
	f.StringVar(&start.Other, "other-ashlar", "", "with --start-in: also run this `PROGRAM`, another release of Ashlar")
	f.StringVar(&page, "page", "peers.html", "write the report as an HTML page to this `FILE`; empty for none")
	f.StringVar(&save, "save", "", "write the comparison as JSON to this `FILE`")
	f.StringVar(&from, "load", "", "show the comparison that was saved in this `FILE` instead of measuring")
	return c
}

func runPeers(c *cobra.Command, o peers.Options, page, save string) error {
	for _, path := range []string{page, save} {
		if err := writable(path); err != nil {
			return err
		}
	}
	o.Progress = func(text string) { fmt.Fprintln(c.ErrOrStderr(), text) }
	turns := o.Rounds * len(o.Rows) * len(o.Servers)
	if o.Count == 0 {
		o.Progress(fmt.Sprintf("%d turns, which take more than %v", turns, time.Duration(turns)*(o.Warmup+o.Duration)))
	}
	ctx, release := untilInterrupted(c.Context())
	defer release()
	defer context.AfterFunc(ctx, func() {
		o.Progress("interrupted; removing what was stored; a second time leaves it where it is")
	})()
	result, err := peers.Run(ctx, o)
	if result == nil {
		return err
	}
	if err := show(c, result, page, save); err != nil {
		return err
	}
	if err != nil {
		return err
	}
	if failed, operations := result.Failures(); failed+operations+len(result.Leftovers) > 0 {
		return fmt.Errorf("%w: %d turns failed, and %d operations in the others", ErrIncomplete, failed, operations)
	}
	return nil
}

// show prints a comparison and writes its files.
func show(c *cobra.Command, result *peers.Comparison, page, save string) error {
	out := c.OutOrStdout()
	result.Print(out)
	if save != "" {
		if err := result.Save(save); err != nil {
			return err
		}
		fmt.Fprintln(out, "saved "+save)
	}
	if page == "" {
		return nil
	}
	f, err := os.Create(page)
	if err != nil {
		return err
	}
	if err := errors.Join(result.WritePage(f), f.Close()); err != nil {
		return err
	}
	fmt.Fprintln(out, "page  "+page)
	return nil
}

// writable finds out before a long run whether its result can be written.
func writable(path string) error {
	if path == "" {
		return nil
	}
	_, before := os.Stat(path)
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	f.Close()
	if before != nil {
		return os.Remove(path)
	}
	return nil
}

// typed returns the command line as the user gave it.
func typed() string {
	words := []string{"ashlar"}
	for _, word := range os.Args[1:] {
		if word == "" || strings.ContainsAny(word, " \t\n'\"\\$`*?;&|<>()") {
			word = "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
		}
		words = append(words, word)
	}
	return strings.Join(words, " ")
}

// startPeers starts the servers, compares them, and stops them.
func startPeers(c *cobra.Command, start installed.Options, o peers.Options, page, save string) (err error) {
	if err := start.Check(); err != nil {
		return err
	}
	if start.MinIO+start.SeaweedFS != "" {
		if inside, err := installed.Isolate(); !inside || err != nil {
			return err
		}
	}
	if start.Ashlar, err = os.Executable(); err != nil {
		return err
	}
	start.Progress = func(text string) { fmt.Fprintln(c.ErrOrStderr(), text) }
	ctx, release := untilInterrupted(c.Context())
	servers, err := installed.Start(ctx, start)
	release()
	if err != nil {
		return err
	}
	o.Servers, o.Differences, o.BeforeRound, o.BeforeTurn = servers.All(), servers.Differences(), servers.BeforeRound, servers.Settle
	return errors.Join(runPeers(c, o, page, save), servers.Stop())
}
