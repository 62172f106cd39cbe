package health

import (
	"testing"

	"ashlar/placement/topology"
)

func TestOfflineGatewaysHaveARemedyForContainers(t *testing.T) {
	r := &raiser{m: &topology.Map{GatewaysOffline: true}, f: Facts{Heard: true}, st: &Status{Formed: true}}
	r.noGateway()
	if next := (Status{Codes: r.out}).InContainers().Next(); next != "check the containers that serve S3, and their logs" {
		t.Error(next)
	}
}
