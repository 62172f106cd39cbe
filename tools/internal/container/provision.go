package container

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"

	"ashlar"
	"ashlar/s3gw/replication"
	"ashlar/tools/internal/cli/connect"
	"ashlar/tools/internal/provision"
	"ashlar/tools/internal/provision/iamsync"
	"ashlar/tools/signed"
)

// provisionWait is how long provisioning may delay the start: a store that cannot write must
// still serve reads.
const provisionWait = time.Minute

// provisionProblemFile, in the state directory, says why the provision file is not applied.
const provisionProblemFile = "provision-problem"

// ProvisionProblem returns why the running container has not applied its provision file, or "".
func ProvisionProblem() string { return provisionProblem(volumeStateDir) }

func provisionProblem(stateDir string) string {
	text, _ := os.ReadFile(filepath.Join(stateDir, provisionProblemFile)) // there is none without a problem
	return string(text)
}

// noteProvisionProblem logs a problem, and keeps it for the health check. An empty one clears it.
func (c *container) noteProvisionProblem(problem string) {
	path := filepath.Join(c.StateDir, provisionProblemFile)
	var err error
	if problem == "" {
		err = os.RemoveAll(path)
	} else {
		c.Say("%s", problem)
		err = ashlar.WriteFile(path, []byte(problem), 0o600)
	}
	if err != nil {
		c.Say("Warning: the health check cannot show the state of ASHLAR_PROVISION_FILE: %v", err)
	}
}

// rejectProvisionFile ends the start of a new store whose file is malformed. One that may have
// objects keeps serving them, and shows the problem in its status.
func (c *container) rejectProvisionFile() error {
	if c.env.provisionErr != nil {
		return invalid("ASHLAR_PROVISION_FILE: %w", c.env.provisionErr)
	}
	return nil
}

// checkFirstProvision does that for a single container.
func (c *container) checkFirstProvision(context.Context) error {
	if c.Record != nil {
		return nil
	}
	return c.rejectProvisionFile()
}

// ProvisionStatus is the cause of ProvisionProblem on one short line, for the cluster's status.
func ProvisionStatus() string { return shortProblem(ProvisionProblem()) }

func shortProblem(problem string) string {
	const lengthMax = 400
	_, cause, _ := strings.Cut(strings.TrimPrefix(problem, "Warning: "), ": ")
	return fmt.Sprintf("%.*s", lengthMax, strings.TrimSuffix(strings.Join(strings.Fields(cause), " "), "."))
}

// provision applies ASHLAR_PROVISION_FILE. It reports false if ctx has ended first.
func (c *container) provision(ctx context.Context) (finished bool) {
	if err := c.env.provisionErr; err != nil {
		c.noteProvisionProblem("Warning: ASHLAR_PROVISION_FILE was not applied: " + err.Error())
		return true
	}
	if c.env.provision == nil {
		c.noteProvisionProblem("")
		return true
	}
	ask, end := provision.Operator(connect.Target{})
	defer end()
	var unsaved iamsync.Unsaved
	for n := 0; ctx.Err() == nil; n++ {
		result, err := c.env.provision.Apply(ctx, provision.Cluster{Gateway: c.rootClient(), Ask: ask, Unsaved: &unsaved})
		if len(result.Changes) > 0 {
			c.Say("ASHLAR_PROVISION_FILE: %s", result.Summary())
		}
		switch {
		case err == nil:
			c.noteProvisionProblem("")
			return true
		case ctx.Err() != nil:
		case c.isStandby(ctx):
			c.Say("ASHLAR_PROVISION_FILE is not applied, because this site is a standby and gets the primary's buckets and users.")
			c.noteProvisionProblem("")
			return true
		case !provision.Transient(err):
			c.noteProvisionProblem("Warning: ASHLAR_PROVISION_FILE was not applied completely: " + err.Error())
			return true
		default:
			c.noteProvisionProblem("ASHLAR_PROVISION_FILE was not applied yet: " + err.Error())
			_ = ashlar.Backoff{Min: time.Second, Max: time.Minute}.Sleep(ctx, n) // the loop checks ctx
		}
	}
	return false
}

// isStandby is false if the gateway does not say so.
func (c *container) isStandby(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, provisionWait)
	defer cancel()
	client := c.rootClient()
	resp, err := client.Send(ctx, signed.Call{Method: http.MethodGet, Query: url.Values{replication.SiteSubresource: {""}}})
	if err != nil {
		return false
	}
	defer resp.Body.Close()
	var status replication.SiteStatus
	return json.NewDecoder(resp.Body).Decode(&status) == nil && status.Role == replication.RoleStandby
}
