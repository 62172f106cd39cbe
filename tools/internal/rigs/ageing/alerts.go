package ageing

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"ashlar/placement/alert"
	"ashlar/placement/client"
	"ashlar/placement/health"
)

const (
	// alertLag is how long a message about a disk may take.
	alertLag = 6 * time.Minute
	// webhookSecret is the path of the webhook's URL.
	webhookSecret = "7f3a9c51e0d2"
)

// Alerts is the cluster's way to the operator.
type Alerts interface {
	// Subscribe sends all alerts to the inbox, with Inbox.Connect.
	Subscribe(*Inbox) error
}

// Inbox is the operator's chat.
type Inbox struct {
	mu       sync.Mutex
	messages []string
}

// Connect sets the webhook, and the delay unless that is empty. The address must lead to ServeHTTP.
func (*Inbox) Connect(ctx context.Context, c *client.Client, address, delay string) error {
	if err := c.BackedUp(ctx, 3650*day); err != nil { // in place of the daily backups
		return err
	}
	_, err := c.SetAlerts(ctx, alert.Settings{alert.Webhook: address + "/" + webhookSecret, alert.Delay: delay}, true)
	return err
}

// ServeHTTP accepts a message.
func (in *Inbox) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	var posted struct{ Text string }
	if err := json.NewDecoder(req.Body).Decode(&posted); err != nil || req.URL.Path != "/"+webhookSecret {
		w.WriteHeader(http.StatusBadRequest)
		return
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	in.messages = append(in.messages, posted.Text)
}

func (in *Inbox) take() []string {
	in.mu.Lock()
	defer in.mu.Unlock()
	taken := in.messages
	in.messages = nil
	return taken
}

var diskProblem = regexp.MustCompile(`DISK_\w+ (\w+/\w+)`)

// readAlerts checks the new messages, and notes of which disks the operator knows.
func (r *run) readAlerts() {
	for _, text := range r.inbox.take() {
		r.Logf("    alert: %s", strings.Split(text, "\n")[1])
		switch {
		case r.schedule.healthy():
			r.must(fmt.Errorf("a healthy cluster has sent an alert:\n%s", text))
		case strings.Contains(text, webhookSecret):
			r.must(fmt.Errorf("an alert has a secret:\n%s", text))
		case !strings.Contains(text, "\nSurvives now: "):
			r.must(fmt.Errorf("an alert does not say what the cluster survives:\n%s", text))
		}
		for line := range strings.Lines(text) {
			label, _, _ := strings.Cut(line, " ")
			for _, found := range diskProblem.FindAllStringSubmatch(line, -1) {
				switch disk := found[1]; label {
				case "NEW", "CHANGED":
					r.alerted[disk] = true
				case "RESOLVED":
					delete(r.alerted, disk)
					r.paths.reach(pathResolved)
				}
			}
		}
	}
}

// awaitAlerts keeps the operator away until a message has named every disk that needs a person.
func (r *run) awaitAlerts() {
	since := map[string]time.Time{}
	r.eventually(repairLag, func() (missing error) {
		st, err := r.status()
		if err != nil {
			return err
		}
		r.readAlerts()
		for _, d := range r.drives {
			if !d.impaired() && !slices.ContainsFunc(codesOf(st, d.Name), health.Code.NeedsOperator) {
				delete(since, d.Name)
				continue
			}
			if r.alerted[d.Name] {
				r.paths.reach(pathAlerted)
				continue
			}
			missing = fmt.Errorf("no alert names %s: %+v", d.Name, codesOf(st, d.Name))
			if since[d.Name].IsZero() {
				since[d.Name] = time.Now()
			} else if time.Since(since[d.Name]) > alertLag {
				r.must(missing)
			}
		}
		return missing
	})
}

// awaitResolved requires a second message for every disk that had one, after the operator has attended to all.
func (r *run) awaitResolved() {
	r.eventually(repairLag, func() error {
		r.readAlerts()
		if len(r.alerted) > 0 {
			return errors.Join(fmt.Errorf("no alert says that these disks are resolved: %v", r.alerted), r.followStatus())
		}
		return nil
	})
}

// plannedRestarts reboots one server after the other, each for three minutes.
func (r *run) plannedRestarts() {
	for server := range r.schedule.Servers {
		r.must(r.Stop(server, true))
		r.linger(r.Compress(3 * time.Minute))
		r.must(r.Start(server))
		r.started = time.Now()
		r.check()
		r.attend()
	}
	r.linger(r.Compress(3 * time.Minute))
	r.readAlerts()
}
