package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime/pprof"
	"strings"

	"github.com/spf13/cobra"

	"ashlar/tools/dev"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/cli/ui"
)

// running is a dev cluster of either form.
type running interface {
	S3() string
	SecureS3() string
	Admin() string
	Console() string
	Config() dev.Config
	Close()
}

func devCommand() *cobra.Command {
	var (
		cfg       = dev.Defaults()
		processes bool
		asJSON    bool
		logLevel  string
		profile   string
		program   string
	)
	cmd := &cobra.Command{
		Use:   "dev",
		Short: "Run a complete test cluster on this machine",
		Long: `Run a complete cluster on this machine, for evaluation and for fault tests.
The status counts each host as a machine and each disk as a drive, although they share this one.

The disks are sparse files in --dir, unless --devices names others. If --dir already has a
cluster, that starts again with its topology and data. The root key comes from ASHLAR_ACCESS_KEY
and ASHLAR_SECRET_KEY. Without them, a cluster keeps its root key, and a new one generates it.
The gateways' settings, such as --region, are not remembered: pass them at every start.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			log, err := (&serviceFlags{logLevel: logLevel}).logger()
			if err != nil {
				return err
			}
			cfg.AccessKey, cfg.SecretKey = os.Getenv("ASHLAR_ACCESS_KEY"), os.Getenv("ASHLAR_SECRET_KEY")
			if (cfg.AccessKey == "") != (cfg.SecretKey == "") {
				return exit.Errorf(exit.Usage, "set both of ASHLAR_ACCESS_KEY and ASHLAR_SECRET_KEY, or neither")
			}
			if cfg.SetupDefaults {
				dropDevDefaults(&cfg, cmd.Flags().Changed)
			}
			opt := dev.Options{Log: log, Version: version, Progress: cmd.OutOrStdout(), Set: cmd.Flags().Changed, Program: program, Fatal: fatal}
			if asJSON {
				opt.Progress = cmd.ErrOrStderr()
			}
			cluster, err := startDev(cmd.Context(), cfg, opt, processes, cmd.Flags().Changed("gateways"))
			if err != nil {
				return err
			}
			defer cluster.Close()
			stopProfile, err := startProfile(profile)
			if err != nil {
				return err
			}
			defer stopProfile()
			if err := announce(cmd.OutOrStdout(), cluster, asJSON); err != nil {
				return err
			}
			<-cmd.Context().Done()
			return nil
		},
	}
	f := cmd.Flags()
	f.StringVar(&cfg.Dir, "dir", cfg.Dir, "directory that holds the cluster")
	f.Var(textFlag{&cfg.Profile}, "code", "erasure code of large objects, k+m")
	f.IntVar(&cfg.Zones, "zones", cfg.Zones, "number of zones")
	f.IntVar(&cfg.Hosts, "hosts", cfg.Hosts, "hosts per zone")
	f.IntVar(&cfg.Disks, "disks", cfg.Disks, "disks per host")
	f.IntVar(&cfg.Members, "members", cfg.Members, "members of the placement quorum: 1, 3, 5 or 7")
	f.IntVar(&cfg.Gateways, "gateways", 2, "number of gateways; only with --processes")
	f.Var(sizeFlag{&cfg.MetadataCache}, "metadata-cache", "metadata cache of each host, for example 1GiB")
	f.BoolVar(&cfg.ReadCache, "read-cache", true, "cache frequently read data; with --read-cache=false every read goes to the disks")
	f.BoolVar(&cfg.WaitForJournal, "wait-for-journal", true, "acknowledge a write once the data disks have its metadata; with --wait-for-journal=false writes are as fast as on separate machines")
	f.Var(sizeFlag{&cfg.DiskBytes}, "disk-size", "size of each disk that is a file, for example 4GiB")
	f.BoolVar(&cfg.HardDisks, "hard-disks", false, "make every disk as slow as a 7,200 rpm disk: one head, 8 ms a seek, 200 MB/s")
	cfg.StripeBytes, cfg.SmallMax = 16<<20, 1<<20
	f.Var(sizeFlag{&cfg.StripeBytes}, "stripe-size", "stripe size of a new cluster; less on disks whose segments are too small for it")
	f.Var(sizeFlag{&cfg.SmallMax}, "small-max", "largest object that a new cluster stores as copies")
	f.BoolVar(&cfg.SetupDefaults, "setup-defaults", false, "use the sizes, times and numbers of shards and placement groups of an installed cluster, where no flag sets them")
	f.StringSliceVar(&cfg.Devices, "devices", nil, "devices to use instead of files, zones × hosts × disks of them")
	f.DurationVar(&cfg.ScrubPeriod, "scrub-period", 0, "time in which every byte of a disk is verified, for example 1m (default 336h)")
	f.DurationVar(&cfg.OutAfter, "out-after", cfg.OutAfter, "for a new cluster: how long a host may be down before it is marked out and its data is rebuilt; a disk gets a tenth of that time")
	f.StringSliceVar(&cfg.KMSKeys, "kms-keys", nil, "names of SSE-KMS encryption keys, created in --dir/etc/keyring when they are new")
	f.Var(sizeFlag{&cfg.PartitionBytes}, "partition-size", "metadata size at which a bucket partition splits (default 2GiB)")
	f.DurationVar(&cfg.LifecycleDay, "lifecycle-day", 0, "length of a day for lifecycle rules, for example 10s (default 24h)")
	f.StringVar(&cfg.S3, "s3", cfg.S3, "address of the S3 endpoint")
	f.StringVar(&cfg.TLS, "tls", "", "additional HTTPS address of the S3 endpoint, with a self-signed certificate in --dir/etc/tls.crt")
	f.BoolVar(&cfg.TLSInside, "tls-inside", true, "use TLS between the services, with certificates in --dir/tls; stays enabled for that directory. With --tls-inside=false, every user of this machine can administer the cluster")
	f.StringVar(&cfg.AccountsFile, "accounts", "", "TOML `file` of further accounts with their keys, [[accounts]] as in gateway.toml")
	f.StringVar(&cfg.ReplicateTo, "replicate-to", "", "`URL` of a replication target that has the same root access key")
	f.BoolVar(&cfg.DeleteVersions, "delete-versions", false, "with --replicate-to: also replicate permanent deletions of versions")
	f.StringVar(&cfg.Webhook, "webhook", "", "URL of a webhook for bucket notifications, as "+dev.WebhookARN)
	f.StringVar(&cfg.Answers, "answers", "", "aws, rgw or minio: respond as that store does where they differ (default aws)")
	f.StringVar(&cfg.Region, "region", "", "region that clients must sign for; without it any is accepted, and buckets are in us-east-1")
	f.BoolVar(&cfg.AnyRegion, "any-region", false, "with --region: accept requests signed for other regions too")
	f.BoolVar(&cfg.SignatureV2, "signature-v2", false, "accept Signature Version 2 in headers, which signs neither host nor body; presigned URLs may always use it")
	f.StringVar(&cfg.DefaultEncryption, "default-encryption", "", "encryption of new buckets, AES256 or none (default AES256)")
	f.BoolVar(&cfg.Compress, "compress", false, "switch compression on in each new bucket")
	f.StringSliceVar(&cfg.OIDCIssuers, "oidc-issuers", nil, "`URLs` of the OpenID Connect providers whose tokens AssumeRoleWithWebIdentity accepts")
	f.StringSliceVar(&cfg.TrustedProxies, "trusted-proxies", cfg.TrustedProxies, "`addresses` and networks of proxies trusted to report the client's address; '' for none")
	f.DurationVar(&cfg.ShutdownDelay, "shutdown-delay", 0, "how long a stopping gateway keeps serving while it reports that it is not ready")
	f.DurationVar(&cfg.ShutdownGrace, "shutdown-grace", cfg.ShutdownGrace, "how long requests in flight may run after --shutdown-delay")
	f.StringVar(&cfg.ObjectOwnership, "object-ownership", "", "default object ownership of new buckets (default BucketOwnerEnforced)")
	f.StringVar(&cfg.Admin, "admin-listen", cfg.Admin, "address of the admin endpoint")
	f.StringVar(&cfg.Console, "console-listen", cfg.Console, "address of the console for browsers; a port 0 is chosen once and stays, '' for none")
	f.StringVar(&cfg.ConsoleMode, "console-mode", cfg.ConsoleMode, "status, read-only or read-write: what the console allows")
	f.BoolVar(&processes, "processes", false, "run every service as a process of its own, from TOML files in --dir/etc")
	f.StringVar(&program, "service-program", "", "with --processes and --setup-defaults: run the services with this `PROGRAM`, another release of Ashlar")
	f.BoolVar(&asJSON, "json", false, "print one line of JSON when ready; progress goes to standard error")
	f.StringVar(&logLevel, "log-level", "error", "debug, info, warn or error")
	f.StringVar(&profile, "cpu-profile", "", "write a CPU profile of this process to a file, from ready to the end")
	for _, verb := range dev.Verbs {
		cmd.AddCommand(faultCommand(verb))
	}
	cmd.AddCommand(devAddCommand())
	return cmd
}

// dropDevDefaults clears the settings that only a dev cluster has, unless their flags were given.
func dropDevDefaults(cfg *dev.Config, given func(flag string) bool) {
	cfg.MissingAfter = 0
	for flag, drop := range map[string]func(){
		"stripe-size":     func() { cfg.StripeBytes = 0 },
		"small-max":       func() { cfg.SmallMax = 0 },
		"metadata-cache":  func() { cfg.MetadataCache = 0 },
		"out-after":       func() { cfg.OutAfter = 0 },
		"trusted-proxies": func() { cfg.TrustedProxies = nil },
	} {
		if !given(flag) {
			drop()
		}
	}
}

// startProfile starts a CPU profile, or nothing if no file is named.
func startProfile(path string) (stop func(), err error) {
	if path == "" {
		return func() {}, nil
	}
	f, err := os.Create(path)
	if err != nil {
		return nil, err
	}
	if err := pprof.StartCPUProfile(f); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return func() { pprof.StopCPUProfile(); f.Close() }, nil
}

func startDev(ctx context.Context, cfg dev.Config, opt dev.Options, processes, gatewaysGiven bool) (running, error) {
	if opt.Program != "" && !(processes && cfg.SetupDefaults) {
		return nil, exit.Errorf(exit.Usage, "--service-program needs --processes and --setup-defaults")
	}
	if processes {
		return dev.StartProcesses(ctx, cfg, opt)
	}
	if gatewaysGiven && cfg.Gateways != 1 {
		return nil, exit.Errorf(exit.Usage, "--gateways goes with --processes; one process has one gateway")
	}
	cfg.Gateways = 1
	return dev.Start(ctx, cfg, opt)
}

// announce says that the cluster is ready and what to type next.
func announce(w io.Writer, c running, asJSON bool) error {
	cfg := c.Config()
	if asJSON {
		return ui.JSON(w, struct {
			S3        string `json:"s3"`
			SecureS3  string `json:"s3_tls,omitempty"`
			Admin     string `json:"admin"`
			Console   string `json:"console,omitempty"`
			AccessKey string `json:"access_key"`
			SecretKey string `json:"secret_key"`
		}{c.S3(), c.SecureS3(), c.Admin(), c.Console(), cfg.AccessKey, cfg.SecretKey})
	}
	dir := ""
	if cfg.Dir != dev.Defaults().Dir {
		dir = " --dir " + cfg.Dir
	}
	if url := c.SecureS3(); url != "" {
		fmt.Fprintf(w, "  gateway     %s  (AWS_CA_BUNDLE=%s)\n", url, filepath.Join(cfg.Dir, "etc", "tls.crt"))
	}
	if url := c.Console(); url != "" {
		fmt.Fprintf(w, "  console     %s  (sign in with the keys below)\n", url)
	}
	_, err := fmt.Fprintf(w, `  admin       %s
  export AWS_ENDPOINT_URL=%s AWS_ACCESS_KEY_ID=%s AWS_SECRET_ACCESS_KEY=%s AWS_DEFAULT_REGION=%s
Next:  aws --endpoint-url "$AWS_ENDPOINT_URL" s3 mb s3://hello     then  ashlar dev kill-disk b1/d02%s
Ctrl-C stops it; the same command starts it again with its data.
`, c.Admin(), c.S3(), cfg.AccessKey, cfg.SecretKey, cmp.Or(cfg.Region, "us-east-1"), dir)
	return err
}

func faultCommand(verb string) *cobra.Command {
	kind, example := "host", "b1"
	if strings.HasSuffix(verb, "disk") {
		kind, example = "disk", "b1/d02"
	}
	cmd := &cobra.Command{
		Use:     verb + " NAME",
		Short:   strings.ToUpper(verb[:1]) + strings.Replace(verb[1:], "-", " a ", 1) + " of the running dev cluster",
		Example: "  ashlar dev " + verb + " " + example,
		Args:    exactArgs(1, "the name of a "+kind+", for example "+example),
	}
	return onDev(cmd, func(remote *dev.Remote, name string) (string, error) {
		return verb + " " + name + ": done\nNext:  ashlar status", remote.Fault(cmd.Context(), verb, name)
	})
}

// onDev makes cmd change the named host or disk of a running dev cluster, and say what was done.
func onDev(cmd *cobra.Command, change func(remote *dev.Remote, name string) (done string, err error)) *cobra.Command {
	addDirFlag(cmd)
	addAdminFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		remote, err := targetOf(cmd).Dev()
		if err != nil {
			return err
		}
		done, err := change(remote, args[0])
		if err != nil {
			return err
		}
		return say(cmd, "%s\n", done)
	}
	return cmd
}

func devAddCommand() *cobra.Command {
	var bytes int64
	cmd := &cobra.Command{
		Use:     "add NAME",
		Short:   "Add a host or a disk to the running dev cluster",
		Example: "  ashlar dev add b3\n  ashlar dev add b1/d05 --disk-size 8GiB",
		Args:    exactArgs(1, "the name of a new host, for example b3, or of a new disk, b1/d05"),
	}
	cmd.Flags().Var(sizeFlag{&bytes}, "disk-size", "size of its disks (default: that of the others)")
	return onDev(cmd, func(remote *dev.Remote, name string) (string, error) {
		return name + " is there and holds nothing yet.\nNext:  ashlar plan", remote.Add(cmd.Context(), name, bytes)
	})
}
