package miniomc

import (
	"fmt"
	"slices"
	"strings"

	"ashlar/tools/internal/minioimage/unixtools"
)

type command struct {
	// words has the spellings of each word, separated by "|".
	words string
	// operands are shown in the usage. Brackets mark an optional one, and dots one that may repeat.
	operands string
	// options has the form of [unixtools.Parse].
	options string
	run     func(*session) error
}

const (
	globalOptions  = "json insecure config-dir|C= quiet|q no-color debug disable-pager|dp"
	uploadOptions  = "attr= tags= storage-class|sc= md5 preserve|a disable-multipart"
	ageOptions     = "older-than= newer-than="
	copyOptions    = "recursive|r " + uploadOptions + " " + ageOptions
	accountOptions = "secret-key= policy= name= description|comment= expiry= expiry-duration="
	eventOptions   = "event= prefix= suffix="
)

var commands = []command{
	{"alias set|s|add", "ALIAS URL [ACCESS-KEY] [SECRET-KEY] [API]", "api= path|lookup=", setAlias},
	{"alias list|ls", "[ALIAS]", "", listAliases},
	{"alias remove|rm", "ALIAS", "", removeAlias},
	{"ready", "ALIAS", "cluster-read", ready},
	{"ping", "ALIAS", "count|c= error-count|e= interval|i= exit|x", onServer(ping)},

	{"mb", "BUCKET...", "ignore-existing|p region= with-lock|l with-versioning", onEach(makeBucket)},
	{"rb", "BUCKET...", "force dangerous", onEach(removeBucket)},
	{"anonymous|policy set", "PERMISSION PATH", "recursive|r", onBucket(1, setAnonymous)},
	{"anonymous|policy set-json", "FILE BUCKET", "", onBucket(1, setBucketPolicy)},
	{"anonymous|policy get", "PATH", "", onBucket(0, getAnonymous)},
	{"anonymous|policy get-json", "BUCKET", "", onBucket(0, getAnonymous)},
	{"anonymous|policy list", "PATH", "", onBucket(0, listAnonymous)},
	{"version enable", "BUCKET", "", onBucket(0, setVersioning)},
	{"version suspend", "BUCKET", "", onBucket(0, setVersioning)},
	{"version info", "BUCKET", "", onBucket(0, showVersioning)},
	{"ilm add", "BUCKET", ruleOptions, onBucket(0, addRule)},
	{"ilm import", "BUCKET", "", onBucket(0, importRules)},
	{"ilm export", "BUCKET", "", onBucket(0, showRules)},
	{"ilm list|ls", "BUCKET", "", onBucket(0, showRules)},
	{"ilm remove|rm", "BUCKET", "id= all force", onBucket(0, removeRules)},
	{"event add", "BUCKET ARN", "ignore-existing|p " + eventOptions, onBucket(0, addEvent)},
	{"event list|ls", "BUCKET [ARN]", "", onBucket(0, listEvents)},
	{"event remove|rm", "BUCKET [ARN]", "force " + eventOptions, onBucket(0, removeEvents)},
	{"cors set", "BUCKET FILE", "", onBucket(0, setCORS)},
	{"encrypt set", "sse-s3|sse-kms [KEY] BUCKET", "", setEncryption},
	{"quota set", "BUCKET", "size=", onBucket(0, setQuota)},
	{"quota clear", "BUCKET", "", onBucket(0, setQuota)},
	{"retention set", "MODE VALIDITY BUCKET", "default", onBucket(2, setRetention)},
	{"tag set", "PATH TAGS", "", onBucket(0, setTags)},

	{"ls", "PATH...", "recursive|r summarize", onEach(list)},
	{"find", "PATH", "name= " + ageOptions, onEach(find)},
	{"du", "PATH...", "", onEach(diskUsage)},
	{"stat", "PATH...", "", onEach(stat)},
	{"cat", "PATH...", "", onEach(cat)},
	{"pipe", "PATH", uploadOptions, onBucket(0, pipe)},
	{"cp|put|get", "SOURCE... TARGET", copyOptions, copyAll},
	{"mv", "SOURCE... TARGET", copyOptions, copyAll},
	{"mirror", "SOURCE TARGET", "overwrite remove exclude= " + uploadOptions, mirror},
	{"rm", "PATH...", "recursive|r force dangerous versions " + ageOptions, onEach(remove)},

	{"admin info", "ALIAS", "", onServer(serverInfo)},
	{"admin cluster iam export", "ALIAS", "output|o=", onServer(exportIdentities)},
	{"admin user add", "ALIAS [USER] [SECRET-KEY]", "", onServer(addUser)},
	{"admin user list|ls", "ALIAS", "", onServer(listUsers)},
	{"admin user info", "ALIAS USER", "", onServer(showUser)},
	{"admin user enable", "ALIAS USER", "", onServer(setUserStatus)},
	{"admin user disable", "ALIAS USER", "", onServer(setUserStatus)},
	{"admin user remove|rm", "ALIAS USER", "", onServer(removeUser)},
	{"admin group add", "ALIAS GROUP USER...", "", onServer(changeMembers)},
	{"admin group remove|rm", "ALIAS GROUP [USER...]", "", onServer(changeMembers)},
	{"admin group list|ls", "ALIAS", "", onServer(listGroups)},
	{"admin group info", "ALIAS GROUP", "", onServer(showGroup)},
	{"admin group enable", "ALIAS GROUP", "", onServer(setGroupStatus)},
	{"admin group disable", "ALIAS GROUP", "", onServer(setGroupStatus)},
	{"admin policy create|add", "ALIAS POLICY FILE", "", onServer(createPolicy)},
	{"admin policy list|ls", "ALIAS", "", onServer(listPolicies)},
	{"admin policy info", "ALIAS POLICY", "", onServer(showPolicy)},
	{"admin policy remove|rm", "ALIAS POLICY", "", onServer(removePolicy)},
	{"admin policy attach", "ALIAS POLICY...", "user|u= group|g=", onServer(attachPolicies)},
	{"admin policy detach", "ALIAS POLICY...", "user|u= group|g=", onServer(attachPolicies)},
	{"admin policy entities", "ALIAS", "user|u= group|g= policy|p=", onServer(listEntities)},
	{"admin policy set", "ALIAS POLICIES user=NAME|group=NAME", "", onServer(setPolicies)},
	{"admin policy update", "ALIAS POLICIES user=NAME|group=NAME", "", onServer(setPolicies)},
	{"admin policy unset", "ALIAS POLICIES user=NAME|group=NAME", "", onServer(setPolicies)},
	{"admin accesskey create|add", "ALIAS [USER]", "access-key= " + accountOptions, onServer(addAccount)},
	{"admin accesskey edit|set", "ALIAS ACCESS-KEY", accountOptions, onServer(editAccount)},
	{"admin accesskey enable", "ALIAS ACCESS-KEY", "", onServer(editAccount)},
	{"admin accesskey disable", "ALIAS ACCESS-KEY", "", onServer(editAccount)},
	{"admin accesskey list|ls", "ALIAS [USER]", "", onServer(listAccounts)},
	{"admin accesskey info", "ALIAS ACCESS-KEY", "", onServer(showAccount)},
	{"admin accesskey remove|rm", "ALIAS ACCESS-KEY", "", onServer(removeAccount)},
}

// synonyms maps the other names that releases of mc have had to those of the table.
var synonyms = map[string]string{
	"config host": "alias", "ilm rule": "ilm", "admin user svcacct": "admin accesskey",
	"policy none": "policy set none", "policy download": "policy set download", "policy upload": "policy set upload", "policy public": "policy set public",
}

// alternatives has the advice for other commands, by their first words.
var alternatives = map[string]string{
	"admin config":     "Set variables on the server's container, such as MINIO_NOTIFY_WEBHOOK_ENDPOINT_ID or MINIO_API_CORS_ALLOW_ORIGIN",
	"admin service":    "Restart or stop the server's container",
	"admin heal":       "Repairs are automatic: see `ashlar repair report`",
	"admin trace":      "Use `ashlar trace`",
	"admin prometheus": "Set ASHLAR_METRICS=true on the server's container",
	"admin replicate":  "Use `ashlar site`",
	"admin kms":        "Use `ashlar keyring`",
	"idp":              "Configure sign-on as sign-on.md describes",
	"replicate":        "Use `ashlar replication`",
	"share":            "Use `aws s3 presign`",
	"tree":             "Use `mc ls --recursive`",
	"undo":             "Use `ashlar undelete`",
	"watch":            "Use `ashlar changes`",
}

// begins reports whether the command's name begins with the words, or they with its name.
func (c *command) begins(words []string) bool {
	for i, spellings := range strings.Fields(c.words) {
		if i < len(words) && !slices.Contains(strings.Split(spellings, "|"), words[i]) {
			return false
		}
	}
	return true
}

// findCommand separates the command's words from the other arguments. If there is no such command,
// the words end with the first unknown one.
func findCommand(args []string) (found *command, words, rest []string) {
	for i, arg := range args {
		if strings.HasPrefix(arg, "-") || i > 0 && slices.Contains([]string{"-C", "-config-dir", "--config-dir"}, args[i-1]) {
			rest = append(rest, arg)
			continue
		}
		words = append(words, arg)
		if name, ok := synonyms[strings.Join(words, " ")]; ok {
			words = strings.Fields(name)
		}
		at := slices.IndexFunc(commands, func(c command) bool { return c.begins(words) })
		switch {
		case slices.Equal(words, []string{"config"}):
		case at < 0:
			return nil, words, rest
		case len(words) >= len(strings.Fields(commands[at].words)):
			return &commands[at], words, slices.Concat(rest, words[len(strings.Fields(commands[at].words)):], args[i+1:])
		}
	}
	return nil, words, rest
}

// IsCommand reports whether the arguments after a program's name are meant for mc, not for ashlar.
func IsCommand(c unixtools.Call) bool {
	cmd, words, args := findCommand(c.Args[1:])
	switch {
	case len(words) == 0:
		return false
	case words[0] == "find", slices.Equal(words, []string{"policy", "list"}): // both programs have them
		aliases, _ := (&session{Call: c}).allAliases()
		return slices.ContainsFunc(args, func(arg string) bool {
			name, _, hasBucket := strings.Cut(arg, "/")
			return hasBucket && name != localAlias && aliases[name].URL != ""
		})
	}
	return cmd != nil || words[0] == "admin" || alternatives[words[0]] != ""
}

func (c *command) accepts(operands int) bool {
	named := len(strings.Fields(c.operands))
	return operands >= named-strings.Count(c.operands, "[") && (operands <= named || strings.Contains(c.operands, "..."))
}

func (c *command) usage() string {
	text := "mc " + c.words + " " + c.operands
	for option := range strings.FieldsSeq(c.options) {
		name, _, _ := strings.Cut(strings.TrimSuffix(option, "="), "|")
		if strings.HasSuffix(option, "=") {
			name += " VALUE"
		}
		text += " [--" + name + "]"
	}
	return text
}

func help(cmd *command) string {
	if cmd != nil {
		return "Usage: " + cmd.usage()
	}
	text := "Ashlar's mc has the commands of MinIO's client that start-up scripts use:\n\n"
	for _, c := range commands {
		text += "  " + c.usage() + "\n"
	}
	return text + "\nAll accept --json, --insecure and --config-dir. `config host`, `ilm rule` and `admin user svcacct` work too."
}

func unknownCommand(words []string) error {
	name := strings.Join(words, " ")
	advice, ok := alternatives[name]
	if !ok {
		advice = "Use the `ashlar` command, aws-cli or MinIO's own mc"
	}
	return fmt.Errorf("this image's mc has no command %q. %s. `mc --help` lists the commands", name, advice)
}
