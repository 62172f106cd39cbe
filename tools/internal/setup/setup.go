// Package setup is `ashlar setup`: it takes one server from the installed package to running
// services, as the first of a cluster or with the token of one.
//
// Nothing is changed before the operator agrees. What was agreed is then recorded in
// setup.json, and the rest are steps that can be repeated: files, the placement member, the
// claim of the disks, the daemon, the gateway. A later run continues from the record. It
// changes a configuration file only for the address, the listeners and the console, creates no
// second CA or keyring, and claims no disk but those that were agreed.
//
// With Options.Recover the disks have data: none is claimed, and the metadata comes from their
// journal or from the other servers. StartOver removes an installation.
//
// Package container runs the steps of an Installer on a volume, and keeps its state in the same Record.
package setup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"ashlar"
	"ashlar/placement/alert"
	"ashlar/placement/health"
	"ashlar/tools/internal/disks/drives"
	"ashlar/tools/internal/recovery"
)

// Options are the operator's choices. An empty one means its default.
type Options struct {
	// Join is the token of a server that is not the first.
	Join string
	// Cluster, Servers, Code and the root key are for the first server.
	Cluster                       string
	Servers                       int
	Code                          ashlar.Code
	RootAccessKey, RootSecretFile string

	Name, Address, Zone string
	// Disks are paths or patterns. Without any, all blank disks are proposed.
	Disks   []string
	Measure time.Duration
	// AcceptErasure names the devices whose unknown content may be overwritten.
	AcceptErasure []string
	// Directory applies to the Disks that are directories.
	Directory drives.DirectoryOptions

	Listen, TLSListen, TLSCertFile, TLSKeyFile string
	// TLSNames are added to those that the cluster's own CA certifies.
	TLSNames []string
	// HTTPS moves a server from HTTP to HTTPS.
	HTTPS bool
	// Console turns the console on, also in a later run.
	Console bool
	// Alerts are changes to the settings of the cluster's alerts, also in a later run.
	Alerts alert.Settings

	// Recover is for a server that has lost its system disk. Keyring is a copy of the cluster's.
	Recover                           bool
	Keyring                           string
	AcceptDataLoss, AcceptMissingKeys bool

	// AskSecret, if set, asks for the root secret, which opens the keyring on the data disks.
	AskSecret func(context.Context) (string, error)
	// KeyringOffDisks is for the first server.
	KeyringOffDisks bool

	// Confirm is called after a proposal was written. An error ends the setup.
	Confirm func() error

	NoRootSecret bool // a container keeps it in memory
	// rootSecret has opened the keyring on the data disks, and was in no file.
	rootSecret string
}

// Result is what the operator needs afterwards.
type Result struct {
	Endpoint  string `json:"endpoint"`
	AccessKey string `json:"access_key"`
	SecretKey string `json:"secret_key"`
	Keyring   string `json:"keyring_file"`
	// KeyringOnDisks says that SecretKey opens the keyring on the data disks.
	KeyringOnDisks bool `json:"keyring_on_disks"`
	// CAFile has CACertificate, and TrustCommand stores it on another machine. They are empty unless
	// the endpoint uses the cluster's own CA.
	CAFile        string `json:"ca_file,omitempty"`
	CACertificate string `json:"ca_certificate,omitempty"`
	TrustCommand  string `json:"trust_command,omitempty"`
	// Token lets TokenServers further servers join. It is empty on a server that cannot invite.
	Token        string `json:"join_token,omitempty"`
	TokenServers int    `json:"join_servers,omitempty"`
	// Formed is false while the cluster waits for servers.
	Formed bool `json:"formed"`
	// Health is that of `ashlar status`, once the cluster is formed.
	Health health.Verdict `json:"health,omitempty"`
	// Console is a URL, if the console is on.
	Console string `json:"console,omitempty"`
	// Changed is false if an earlier run had done everything.
	Changed bool `json:"changed"`
	// Notes are what is left to do.
	Notes []string `json:"notes,omitempty"`
	// Recovery is set if this run has rebuilt the metadata.
	Recovery *recovery.Report `json:"recovery,omitempty"`

	status health.Status
	tunnel string // the command that reaches a console on loopback

	alertsOff bool
}

// Installer is one invocation. Its methods are the steps, which Run and package container put in order.
type Installer struct {
	*Machine
	Options Options
	Out     io.Writer
	Record  *Record
	result  Result
	// server is false in a container.
	server bool
	// joined: this run completes the setup.
	joined bool
	// proposedAccess are the changes of permissions that this run has shown.
	proposedAccess []string
	// rebuild has read the journal, if this run began a recovery of a single server.
	rebuild *recovery.Run
}

// Run sets the machine up and reports its progress to out. Errors of kind Invalid are the
// caller's, those of kind Denied protect what exists.
func Run(ctx context.Context, m *Machine, opt Options, out io.Writer) (*Result, error) {
	r := &Installer{Machine: m, Options: opt, Out: out, server: true}
	unlock, err := LockDir(m.ConfigDir)
	if err != nil {
		return nil, err
	}
	defer unlock()
	if r.Record, err = m.ReadRecord(); err != nil {
		return nil, err
	}
	if err := r.checkAlerts(); err != nil {
		return nil, err
	}
	if err := r.decide(ctx); err != nil {
		return nil, err
	}
	if _, _, err := drives.Places(r.Record.Patterns); err != nil { // the steps look at each disk
		return nil, err
	}
	r.result.Changed, r.joined = !r.Record.Done, !r.Record.Done
	err = InTurn(ctx, r.replaceSaved, r.grantAccess, r.WriteFiles, r.moveAddress, r.StartMember, r.recoverData, r.ClaimDisks,
		r.changeListeners, r.prepareOwnCA, r.enableConsole, r.StartServices, r.setAlerts, r.summarize)
	if err != nil {
		return nil, fmt.Errorf("%w\nCorrect this and run `%s` again: it continues where it stopped", err, r.commandLine())
	}
	return &r.result, nil
}

// InTurn runs steps until one fails.
func InTurn(ctx context.Context, steps ...func(context.Context) error) error {
	for _, step := range steps {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (r *Installer) commandLine() string {
	if r.Record.Recovery != nil {
		return "ashlar setup --recover"
	}
	return "ashlar setup"
}

// decide leaves a record of what is to be done.
func (r *Installer) decide(ctx context.Context) error {
	var lost error
	if r.Record != nil {
		if r.Record.Erasing {
			return denied("`ashlar setup --start-over` was interrupted: run it again")
		}
		lost = r.CheckState(recoverCommands)
	}
	switch {
	case r.Options.Recover && (r.Record == nil || lost != nil):
		return r.agreeToRecover(ctx)
	case r.Record == nil:
		return r.Agree(ctx)
	case lost != nil:
		return lost
	case r.Options.Recover:
		if err := r.checkRepeatedRecovery(); err != nil {
			return err
		}
	}
	if err := r.checkSameOptions(); err != nil {
		return err
	}
	return r.agreeToMove()
}

// Say prints one line of progress.
func (r *Installer) Say(format string, args ...any) { fmt.Fprintf(r.Out, format+"\n", args...) }

func (r *Installer) note(format string, args ...any) {
	r.result.Notes = append(r.result.Notes, fmt.Sprintf(format, args...))
}

func invalid(format string, args ...any) error {
	return ashlar.E("setup", "", ashlar.Invalid, fmt.Errorf(format, args...))
}

func denied(format string, args ...any) error {
	return ashlar.E("setup", "", ashlar.Denied, fmt.Errorf(format, args...))
}

// PollPause adds about a tenth to a short wait.
func PollPause(began time.Time) time.Duration {
	return min(2*time.Millisecond+time.Since(began)/10, 200*time.Millisecond)
}

// Await repeats a check until it passes, fails with kind Denied, or the limit is reached.
func Await(ctx context.Context, limit time.Duration, what string, check func() error) error {
	for began := time.Now(); ; {
		err := check()
		if err == nil || ashlar.Is(err, ashlar.Denied) {
			return err
		}
		if time.Since(began) > limit {
			return fmt.Errorf("waited %v for %s: %w", limit, what, err)
		}
		if ashlar.Sleep(ctx, PollPause(began)) != nil {
			return errors.Join(ctx.Err(), err)
		}
	}
}
