package main

import (
	"log/slog"

	"github.com/spf13/cobra"

	"ashlar/internal/fdrelease"
)

const processAnnotation = "process"

// asProcess marks the root command that main runs. A container runs further ones in its own process.
func asProcess(root *cobra.Command) *cobra.Command {
	if root.Annotations == nil {
		root.Annotations = map[string]string{}
	}
	root.Annotations[processAnnotation] = "true"
	return root
}

// isProcess reports whether the process exists only for cmd, and ends with it.
func isProcess(cmd *cobra.Command) bool { return cmd.Root().Annotations[processAnnotation] != "" }

// releaseAtDeath is called once in a process that runs a daemon.
func releaseAtDeath(log *slog.Logger) {
	if err := fdrelease.AtDeath(); err != nil {
		log.Warn("if the daemon is killed while a drive hangs, the next one cannot start until that drive responds", "error", err)
	}
}
