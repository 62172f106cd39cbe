// Package flood checks that no client can kill a server or starve another.
//
// One server runs as three processes, with HTTPS and the memory of the sizing page. Each finds its limit
// in the files of its control group, and the rig kills it when its anonymous and shared memory exceed that.
// Another process floods the gateway with each kind of request in turn, while a quiet account reads and writes.
// Then aws-cli, boto3 and rclone copy a file under a rate limit, with their default settings.
//
// Without flags, the test is a small sample that checks no timing. With -flood.duration it is the campaign,
// which needs an idle machine. Both need root, for the mount namespaces that show the limits.
package flood
