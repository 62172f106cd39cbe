package health

import "regexp"

// containerWords turn advice for a server with systemd into advice for a container, which runs all
// services in one process. They apply in this order.
var containerWords = []struct {
	server    *regexp.Regexp
	container string
}{
	{regexp.MustCompile("`ashlar recover( quorum)?` on one that is left"), "`ashlar recover` in one that is left"},
	{regexp.MustCompile("rename the directory, start the member and run `ashlar recover quorum`"), "run `ashlar recover` in place of the container's command"},
	{regexp.MustCompile(", with `systemctl stop ashlar-\\w+`( on its machine)?| && systemctl start ashlar-\\w+"), ""},
	{regexp.MustCompile(`start ashlar-gateway on the servers that serve S3; .*`), "check the containers that serve S3, and their logs"},
	{regexp.MustCompile("Run `systemctl start ashlar-\\w+`"), "Start the container"},
	{regexp.MustCompile(`systemctl status ashlar-\w+`), "check the container and its log"},
	{regexp.MustCompile(`"systemctl restart ashlar-\w+"`), "restart the container"},
	{regexp.MustCompile(`(?:systemctl )?\b([Ss]tart|[Ss]top|restart) ashlar-(?:placement|daemon|gateway)\b`), "$1 the container"},
	{regexp.MustCompile(`^journalctl -u ashlar-\w+`), "read the container's log"},
	{regexp.MustCompile(`journalctl -u ashlar-\w+`), "the container's log"},
	{regexp.MustCompile(`ashlar-backup\.timer does`), "The container does"},
}

// ForContainer rewords a message or help text that names the commands or units of systemd.
func ForContainer(text string) string {
	for _, words := range containerWords {
		text = words.server.ReplaceAllString(text, words.container)
	}
	return text
}

// InContainers returns the status with the remedies of a cluster of containers.
func (st Status) InContainers() Status {
	st.Containers = true
	codes := make([]Code, len(st.Codes))
	for i, code := range st.Codes {
		code.Next = ForContainer(code.Next)
		codes[i] = code
	}
	st.Codes = codes
	return st
}
