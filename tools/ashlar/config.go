package main

import (
	"log/slog"
	"os"

	"ashlar/systemd/journal"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/settings"
)

// loadConfig reads a TOML file strictly; package settings says what is wrong with it.
func loadConfig[T any](path string) (T, error) {
	var cfg T
	_, err := settings.Read(path, &cfg)
	return cfg, exit.With(exit.Usage, err)
}

// serviceFlags are the flags that every service has.
type serviceFlags struct {
	config, logLevel string
}

// logger writes to the journal, if that is where standard error goes, and else text lines.
func (f *serviceFlags) logger() (*slog.Logger, error) {
	var level slog.Level
	if err := level.UnmarshalText([]byte(f.logLevel)); err != nil {
		return nil, exit.Errorf(exit.Usage, "--log-level %q: want debug, info, warn or error", f.logLevel)
	}
	return slog.New(journal.New(level, slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: level}))), nil
}
