//go:build counterparts

package counterparts

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"

	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/rigs/pages"
)

// patience covers the claim of a gateway that has died.
const patience = 3 * time.Minute

// TestOIDCByTheManual changes only the addresses and the secret's file in the manual's table.
func TestOIDCByTheManual(t *testing.T) {
	o, _ := startOrganisation(t)
	table := strings.Join(must(pages.Below("../../../../docs/tasks/sign-on.md", "OpenID Connect", "toml"))[0].Lines, "\n")
	table = strings.NewReplacer("https://id.example.com/realms/main", o.issuer, "/etc/ashlar/oidc.secret", file(t, clientSecret+"\n"),
		"https://console.example.com/sign-in/callback", o.redirectURL).Replace(table)
	o.configure(table + "\n[sign-on]\ncheck-every = \"2s\"\nrevoke-within = \"40s\"\n")
	o.do("groups", "ann", "storage-admins", "visitors")
	o.testCommand()

	want(o.t, o.do("oidc", "ann"), "Sign out")
	key := o.createKey()
	o.awaitRefreshes(3)
	o.do("fault", "slow")
	o.awaitRefreshes(3)
	o.do("fault", "")
	o.awaitRefreshes(2)
	o.awaitUser("after slow responses", "Active", key, writes)

	o.do("fault", "lost")
	o.awaitUser("after a lost response", "Unconfirmed", key, unknownKey)
	o.do("fault", "")
	o.signInAgain(key)

	o.awaitRefreshesAfter(must(strconv.Atoi(o.do("fault", "withheld"))), 1)
	for _, name := range o.GatewayNames() {
		check(o.StopProcess(name))
		check(o.StartProcess(name))
	}
	o.do("fault", "")
	o.awaitGateways()
	o.awaitUser("after the gateways died during a refresh", "(no refresh token)", key, unknownKey)
	o.signInAgain(key)

	o.do("groups", "ann", "visitors")
	o.awaitUser("after she left the group", "Removed", key, unknownKey)

	o.do("groups", "cy", "storage-admins")
	want(o.t, o.do("oidc", "cy"), "Sign out")
	key = o.createKey()
	o.do("remove", "cy")
	o.awaitUser("after cy was deleted, which looks like an expired token", "Unconfirmed", key, unknownKey)
}

func (o *organisation) testCommand() {
	cmd := exec.CommandContext(o.t.Context(), devtest.Program(o.t), "sign-on", "test", "--refresh", "--config", o.etc("g1.toml"))
	var report bytes.Buffer
	cmd.Stdout = &report
	paste, prompts := must(cmd.StdinPipe()), bufio.NewScanner(must(cmd.StderrPipe()))
	check(cmd.Start())
	for prompts.Scan() {
		if line := strings.TrimSpace(prompts.Text()); strings.HasPrefix(line, o.issuer) {
			address, page, _ := strings.Cut(o.do("authorize", line, "ann"), "\n")
			want(o.t, page, "paste the address")
			must(io.WriteString(paste, address+"\n"))
		}
		o.t.Log(prompts.Text())
	}
	err := cmd.Wait()
	o.t.Log(report.String())
	if err != nil || strings.Contains(report.String(), "warning") {
		o.t.Fatal("the command fails or warns: ", err)
	}
	want(o.t, report.String(), "preferred_username", "visitors", "AdministratorAccess")
}

func (o *organisation) refreshes() int { return must(strconv.Atoi(o.do("refreshes"))) }

func (o *organisation) awaitRefreshes(more int) { o.awaitRefreshesAfter(o.refreshes(), more) }

func (o *organisation) awaitRefreshesAfter(before, more int) {
	goal := before + more
	devtest.Eventually(o.t, patience, func() error {
		if n := o.refreshes(); n < goal {
			return fmt.Errorf("%d refreshes, want %d", n, goal)
		}
		return nil
	})
}

func (o *organisation) signInAgain(key *credentials.Credentials) {
	want(o.t, o.do("oidc", "ann"), "Sign out")
	o.awaitRefreshes(2)
	o.awaitUser("after a new sign-in", "Active", key, writes)
}

// awaitUser waits for a text in the column SIGN-ON. The key must be inactive exactly after a removal.
func (o *organisation) awaitUser(event, status string, key *credentials.Credentials, access string) {
	o.t.Helper()
	id, line := must(key.GetWithContext(nil)).AccessKeyID, ""
	devtest.Eventually(o.t, patience, func() error {
		_, line, _ = strings.Cut(o.ashlar("key", "list"), id)
		line, _, _ = strings.Cut(line, "\n")
		if got := o.access(key); !strings.Contains(strings.Join(strings.Fields(line)[2:], " "), status) || got != access {
			return fmt.Errorf("%s: %s, %s", event, line, got)
		}
		return nil
	})
	o.t.Logf("%s: %s", event, line)
	if strings.Contains(line, "Inactive") != (status == "Removed") {
		o.t.Fatal("the key has the wrong status")
	}
}
