package peers

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	"ashlar"
	"ashlar/bench/report"
	"ashlar/bench/s3"
)

// Options says who is compared, and how.
type Options struct {
	Servers  []Server
	Rows     []Row // without turns
	Rounds   int
	Duration time.Duration // of a turn
	Count    int           // ends a turn after so many operations instead, if it is not zero
	Warmup   time.Duration // before each turn, not measured
	Objects  int           // that get, head and copy rows read from; zero is the default of package bench/s3
	Timeout  time.Duration // longest wait for the next bytes of a request
	Command  string        // what the user typed, for the reader
	Progress func(string)

	// ReadBytesMax and Corpus are those of s3.Options.
	ReadBytesMax int64
	Corpus       *s3.Corpus
	// RebuildBytes are stored before a server loses a disk, in objects of the row's size.
	RebuildBytes int64
	// Differences are copied to the comparison.
	Differences []string
	// BeforeRound, if not nil, returns the servers of a round: those of Servers, which it may have
	// restarted. BeforeTurn, if not nil, returns when the next turn may begin. An error of either
	// interrupts the comparison.
	BeforeRound func(context.Context) ([]Server, error)
	BeforeTurn  func(context.Context) error
}

// remains is what a turn could not remove.
type remains struct {
	server  Server
	options s3.Options
}

// Run lets the servers run all rows in turns. Without an error in the options it returns a
// comparison, also when the context ends: then what was measured until then, and the cause.
func Run(ctx context.Context, o Options) (*Comparison, error) {
	if len(o.Rows) == 0 || o.Rounds < 1 || o.Count == 0 && o.Duration <= 0 {
		return nil, errors.New("want at least one row, one round and some time for each turn")
	}
	if err := checkServers(o); err != nil {
		return nil, err
	}
	c := &Comparison{Format: formatVersion, Started: time.Now().UTC().Truncate(time.Second), Command: o.Command, MemoryBytes: memory(),
		Rounds: o.Rounds, Duration: o.Duration, Count: o.Count, Warmup: o.Warmup, Servers: o.Servers, Rows: slices.Clone(o.Rows),
		Differences: o.Differences}
	for i := range c.Rows {
		c.Rows[i].Turns = make([][]Turn, len(o.Servers))
		for j := range o.Servers {
			c.Rows[i].Turns[j] = make([]Turn, o.Rounds)
		}
	}
	var left []remains
	ctx, interrupt := context.WithCancelCause(ctx)
	defer interrupt(nil)
	for round := range o.Rounds {
		if o.BeforeRound != nil && ctx.Err() == nil {
			var err error
			if o.Servers, err = o.BeforeRound(ctx); err != nil {
				interrupt(err)
			}
		}
		for _, row := range c.Rows {
			for _, j := range order(len(o.Servers), round) {
				if why := o.Servers[j].skips(row); why != "" {
					row.Turns[j][round].Skipped = why
					continue
				}
				if o.BeforeTurn != nil && ctx.Err() == nil {
					if err := o.BeforeTurn(ctx); err != nil {
						interrupt(err)
					}
				}
				if ctx.Err() != nil {
					break
				}
				waiting := watchOthers(o.Servers, j)
				t, still := o.turn(ctx, o.Servers[j], row)
				t.WaitingCores = waiting()
				row.Turns[j][round] = t
				left = append(left, still...)
				o.Progress(fmt.Sprintf("round %d of %d  %s  %s: %s", round+1, o.Rounds, row.Name(), o.Servers[j].Name, t.words(row)))
			}
		}
	}
	c.removeAgain(ctx, left)
	if ctx.Err() != nil {
		c.Interrupted = true
		return c, context.Cause(ctx)
	}
	return c, nil
}

// order returns the order of the servers in a round: alternately forwards and backwards.
func order(servers, round int) (all []int) {
	for j := range servers {
		all = append(all, j)
	}
	if round%2 == 1 {
		slices.Reverse(all)
	}
	return all
}

// turn lets one server run one row once.
func (o *Options) turn(ctx context.Context, s Server, row Row) (t Turn, left []remains) {
	options, err := o.turnOptions(s, row)
	if err != nil {
		return Turn{Failure: err.Error()}, nil
	}
	var rebuild *Rebuild
	if row.Rebuild {
		rebuild = new(Rebuild)
		o.duringRebuild(&options, s, rebuild)
	}
	rep, err := s3.Run(ctx, options)
	if errors.Is(err, s3.ErrLeftover) {
		left = []remains{{s, options}}
		if rep != nil && rep.Failure == "" && s3.Status(err) == 0 {
			rep.Failure = "the server was offline when the turn ended"
		}
	}
	if rep != nil && rep.Failure == "" && rep.Rounds[0].Operations > 0 {
		rep.Leftover = "" // it is tried again, and the comparison says what remains
		return Turn{Report: rep, Rebuild: rebuild}, left
	}
	if ctx.Err() != nil {
		return Turn{}, left
	}
	return Turn{Failure: reason(rep, err)}, left
}

func (o *Options) turnOptions(s Server, row Row) (s3.Options, error) {
	trust, err := s3.Trust(s.CAFile, s.Insecure)
	if err != nil {
		return s3.Options{}, fmt.Errorf("ca-file: %w", err)
	}
	id := ashlar.NewID().String()[:12]
	options := s3.Options{Operation: row.Operation, Endpoints: s.Endpoints, AccessKey: s.AccessKey, SecretKey: s.SecretKey,
		Region: s.Region, TLS: trust, Bucket: cmp.Or(s.Bucket, "ashlar-bench-"+id), Prefix: "ashlar-bench/" + id,
		Bytes: row.ObjectBytes, Concurrent: row.Concurrent, Duration: o.Duration, Count: o.Count, Warmup: o.Warmup, Verify: true,
		Timeout: o.Timeout, ServerPIDs: s.PIDs, ServerChildren: true, Metrics: s.Metrics, Disks: s.Disks,
		Encryption: s.Encryption, KMSKey: s.KMSKey, ReadBytesMax: o.ReadBytesMax, Corpus: o.Corpus}
	// The set of a listing or of deletes is their work, and keeps its size.
	if slices.Contains([]string{s3.Get, s3.Mix, s3.Head, s3.Copy}, row.Operation) {
		options.Objects = o.Objects
	}
	return options, nil
}

// reason says in one line why a turn has no figures.
func reason(rep *report.Report, err error) string {
	text := "no operation succeeded"
	if rep != nil && rep.Failure != "" {
		text = rep.Failure
	} else if err != nil {
		text = strings.TrimPrefix(err.Error(), "bench s3: ")
	}
	text, _, _ = strings.Cut(text, "\n") // the same for every client
	if rep != nil && len(rep.ErrorSamples) > 0 && !strings.Contains(text, rep.ErrorSamples[0]) {
		text += ", the first: " + rep.ErrorSamples[0]
	}
	return text
}

// words describes a turn for the progress output.
func (t Turn) words(row Row) string {
	switch {
	case t.Failure != "":
		return "FAILED: " + plain(t.Failure)
	case t.Report == nil:
		return "interrupted"
	}
	rate := row.metrics()[0]
	return report.Thousands(rate.Of(&t.Report.Rounds[0])) + " " + rate.Name
}

// removeAgain tries once more to remove what turns left: the server may be back.
func (c *Comparison) removeAgain(ctx context.Context, left []remains) {
	for _, l := range left {
		if err := s3.Remove(ctx, l.options, l.server.Bucket == ""); err != nil {
			text, _, _ := strings.Cut(err.Error(), "\n")
			c.Leftovers = append(c.Leftovers, l.server.Name+": "+strings.TrimPrefix(text, "bench s3: "))
		}
	}
}

// memory returns the size of this machine's memory, zero if the kernel does not say.
func memory() int64 {
	var info syscall.Sysinfo_t
	if err := syscall.Sysinfo(&info); err != nil {
		return 0
	}
	return int64(info.Totalram) * int64(info.Unit)
}
