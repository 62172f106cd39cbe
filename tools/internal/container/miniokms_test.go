package container

import (
	"encoding/base64"
	"os"
	"strings"
	"testing"

	"ashlar/s3gw/keyring"
	"ashlar/tools/internal/minioimage/minioserver"
	"ashlar/tools/internal/setup"
)

func TestKMSVariableOnlyAddsKeys(t *testing.T) {
	before := strings.TrimSpace(newKeyLine(t, "first"))
	c := usedContainer(t, before, before)
	supplied := environment{keyring: c.env.keyring}
	for i, step := range []struct {
		env                environment
		name, letter, want string
		keys               int
	}{
		{supplied, "one", "a", "cannot add a key", 1},
		{environment{cluster: c.env.cluster}, "one", "a", "cannot add a key", 1},
		{environment{config: map[setup.Service]tomlKeys{setup.GatewayService: {"vault": tomlKeys{}}}}, "one", "a", "belong in Vault", 1},
		{environment{}, "one", "a", "Added", 2},
		{environment{}, "one", "a", "", 2},
		{environment{}, "one", "b", "give the new key a new name", 2},
		{environment{}, "first", "b", "Added", 3},
		{supplied, "one", "a", "", 3},
	} {
		value := base64.StdEncoding.EncodeToString([]byte(strings.Repeat(step.letter, 32)))
		settings, err := minioserver.Read(nil, []string{"MINIO_KMS_SECRET_KEY=" + step.name + ":" + value})
		check(t, err)
		var log strings.Builder
		c.Out, c.env = &log, step.env
		c.env.minio = settings
		lacks, err := c.checkKMSKey()
		if lacks {
			err = c.addKMSKey()
		}
		if err != nil {
			log.WriteString(err.Error())
		}
		text, err := os.ReadFile(c.ConfigPath(setup.KeyringFile))
		check(t, err)
		ring, err := keyring.Parse(text)
		check(t, err)
		after := string(text)
		if !strings.HasPrefix(after, before) || len(ring.Keys()) != step.keys || !strings.Contains(log.String(), step.want) || step.want == "" && log.Len() > 0 || strings.Contains(after+log.String(), value) {
			t.Errorf("step %d prints %q, and leaves\n%s", i, &log, after)
		}
		before = after
	}
}
