package main

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"math"
	"os"
	"path/filepath"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/spf13/cobra"

	"ashlar"
	"ashlar/daemon"
	"ashlar/daemon/meta"
	"ashlar/placement"
	"ashlar/s3gw"
	"ashlar/s3gw/store"
	"ashlar/s3gw/textfile"
	"ashlar/systemd/metrics"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/container"
	"ashlar/tools/internal/disks/drives"
	"ashlar/tools/internal/setup"
	"ashlar/tools/settings"
)

func daemonCommand() *cobra.Command {
	var cmd *cobra.Command
	cmd = serviceCommand("daemon", "Run the daemon of a host, which stores pieces and metadata", func(ctx context.Context, cfg daemon.Config, log *slog.Logger) error {
		if isProcess(cmd) {
			releaseAtDeath(log)
		}
		return runDaemon(ctx, cfg, drives.FollowDisks(flagValue(cmd, "config"), cfg.Disks), log)
	})
	return cmd
}

// runDaemon tells the daemon, which knows no objects, who refers to stripes.
func runDaemon(ctx context.Context, cfg daemon.Config, disks func() []string, log *slog.Logger) error {
	limitHeap(daemon.BufferBytes(int64(cfg.BufferBytes), math.MaxInt16), 1) // it finds its disks later
	return withHeapFloor(func() error {
		return daemon.Main(ctx, cfg, daemon.Options{Log: log, Version: version, Disks: disks, References: func(m meta.Store) daemon.References { return store.NewReferences(m) }})
	})
}

func gatewayCommand() *cobra.Command {
	return serviceCommand("gateway", "Run an S3 gateway", func(ctx context.Context, cfg s3gw.Config, log *slog.Logger) error {
		prometheus.MustRegister(metrics.Build("gateway", version), metrics.SIMDInUse().Collector())
		cfg.Version, cfg.NewReader, cfg.NewWriter = version, daemon.NewReader, daemon.NewWriter
		cfg.DefaultEncryption = cmp.Or(cfg.DefaultEncryption, string(store.SSES3)) // also if the keyring loses its key later
		if container.Inside() {
			cfg.ProvisionProblem, cfg.CopyKeyring = container.ProvisionStatus, container.CopyKeyring
			cfg.KeyringCopyProblem = container.KeyringProblem
			cfg.AwaitBuckets = container.BucketsWait()
		}
		cfg.RequestMemoryBytes = int(daemon.GatewayRequestBytes())
		limitHeap(daemon.GatewayBufferBytes(), 1)
		raiseHeapFloor(ctx, daemon.GatewayGarbageBytes(), nil)
		return withHeapFloor(func() error { return s3gw.Main(ctx, cfg, log) })
	})
}

func placementCommand() *cobra.Command {
	var cmd *cobra.Command
	cmd = serviceCommand("placement", "Run a member of the placement quorum", func(ctx context.Context, cfg placement.Config, log *slog.Logger) error {
		keyring := filepath.Join(filepath.Dir(flagValue(cmd, "config")), setup.KeyringFile)
		cfg.Keyring = func() ([]byte, error) { return textfile.Read(keyring) }
		return runPlacement(ctx, cfg, log)
	})
	return cmd
}

// runPlacement gives the member its log the way its Config takes it.
func runPlacement(ctx context.Context, cfg placement.Config, log *slog.Logger) error {
	cfg.Log, cfg.Version, cfg.InContainer = log, version, container.Inside()
	limitHeap(0, 0)
	err := placement.Main(ctx, cfg)
	if ashlar.Is(err, ashlar.Denied) && cfg.HasState() { // an empty directory may still be mounted
		return permanent(exit.With(exit.Rejected, err))
	}
	return exit.RejectedIf(err, ashlar.Denied)
}

// permanent marks an error that only a person can correct, so that systemd does not restart the
// service. The usual codes cannot say that: Go also exits with 2 after a panic.
func permanent(err error) error {
	if os.Getenv("NOTIFY_SOCKET") == "" || container.Inside() {
		return err
	}
	return exit.With(exit.Config, err)
}

// checkProtected keeps a service from starting without a certificate or an encryption key. A service
// manager may try again if the files can still arrive.
func checkProtected(file *settings.File, cfg any) error {
	mayArrive, err := file.Unprotected(cfg)
	supervised := os.Getenv("NOTIFY_SOCKET") != "" || container.Inside()
	if supervised && mayArrive && !settings.HasWrongValue(cfg) {
		return err
	}
	return exit.With(exit.Config, err)
}

// serviceCommand runs a service from its file until it is told to stop.
func serviceCommand[T any](name, short string, run func(context.Context, T, *slog.Logger) error) *cobra.Command {
	var flags serviceFlags
	cmd := &cobra.Command{
		Use:   name,
		Short: short,
		Long:  short + ".\n\nIt does not start without a certificate, unless its file has " + `tls-mode = "off".`,
		Args:  cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			log, err := flags.logger()
			if err != nil {
				return err
			}
			var cfg T
			file, err := settings.Read(flags.config, &cfg)
			if _, unreadable := errors.AsType[*os.PathError](err); unreadable {
				return exit.With(exit.Usage, err)
			} else if err != nil {
				return permanent(exit.With(exit.Usage, err))
			}
			for _, remark := range file.Remarks(&cfg) {
				log.Info(remark, "file", file.Path)
			}
			if err := file.Ineffective(&cfg); err != nil {
				log.Warn("the configuration has settings without effect", "error", err)
			}
			if err := checkProtected(file, &cfg); err != nil {
				return err
			}
			err = file.Explain(run(cmd.Context(), cfg, log))
			if err != nil && settings.HasWrongValue(&cfg) {
				return permanent(err)
			}
			return err
		},
	}
	cmd.Flags().StringVar(&flags.config, "config", "/etc/ashlar/"+name+".toml", "configuration file (TOML)")
	cmd.Flags().StringVar(&flags.logLevel, "log-level", "info", "debug, info, warn or error")
	return cmd
}
