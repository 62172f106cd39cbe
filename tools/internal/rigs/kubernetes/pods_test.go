//go:build integration && kubernetes

package kubernetes

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

type pod struct {
	Metadata struct{ Name, UID, DeletionTimestamp string }
	Spec     struct{ NodeName string }
	Status   status
}

func (p pod) serves() bool { return p.Status.ready() && p.Metadata.DeletionTimestamp == "" }

func (p pod) runs() bool {
	return len(p.Status.ContainerStatuses) > 0 && p.Status.ContainerStatuses[0].State.Running != nil
}

// pods returns those of a release by name. None may have crashed.
func (c *cluster) pods(t *testing.T, release string) map[string]pod {
	t.Helper()
	logs, _ := filepath.Glob(c.dir + "/?/logs/*/*/*.log")
	for _, log := range logs { // the kubelet deletes them with the pod
		_, name, _ := strings.Cut(log, "/logs/")
		_ = os.Link(log, c.dir+"/log/"+strings.ReplaceAll(name, "/", "_"))
	}
	var list struct{ Items []pod }
	check(t, c.get("/api/v1/pods?labelSelector=app.kubernetes.io/instance="+release, &list))
	pods := map[string]pod{}
	for _, p := range list.Items {
		if s := p.Status.ContainerStatuses; len(s) > 0 && s[0].RestartCount > 0 {
			t.Fatalf("%s has crashed", p.Metadata.Name)
		}
		pods[p.Metadata.Name] = p
	}
	return pods
}

// await waits until a release has exactly n pods, all are ready, and the old ones are replaced.
func (c *cluster) await(t *testing.T, release string, n int, old ...pod) (pods map[string]pod, unreadyMax int) {
	t.Helper()
	eventually(t, "the pods of "+release, func() error {
		pods = c.pods(t, release)
		unready := n
		for _, p := range pods {
			if p.serves() {
				unready--
			}
		}
		unreadyMax = max(unreadyMax, unready)
		if unready != 0 || len(pods) != n {
			return fmt.Errorf("%d of %d are ready; want %d", n-unready, len(pods), n)
		}
		for _, p := range old {
			if now := pods[p.Metadata.Name]; now.Metadata.UID == p.Metadata.UID || now.Status.PodIP == p.Status.PodIP {
				return fmt.Errorf("%s has not returned with another address", p.Metadata.Name)
			}
		}
		return nil
	})
	return pods, unreadyMax
}

// describe logs what explains a failure.
func describe(t *testing.T) {
	for _, command := range []string{"get pods,pvc --output=wide", "events --types=Warning", "logs --prefix --tail=15 --selector=app.kubernetes.io/instance", "exec ashlar-1 -- ashlar status"} {
		out, err := try("", "kubectl", strings.Fields(command)...)
		t.Logf("kubectl %s: %v\n%s", command, err, out)
	}
}
