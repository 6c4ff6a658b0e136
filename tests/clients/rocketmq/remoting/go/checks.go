// "checks NAMESRV PREFIX [CHECK...]" runs all checks, or the named ones, side by side, and prints
// what each has observed. Each file is a package of its own, since the linter vets files singly.
package main

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/apache/rocketmq-client-go/v2/rlog"

	"remoting/clients"
	"remoting/filters"
	"remoting/groups"
	"remoting/retries"
	"remoting/sends"
	"remoting/transactions"
)

// A check is given the name for its topic and group.
var checks = map[string]func(name string) string{
	"dead-concurrent":      retries.DeadConcurrent,
	"dead-orderly":         retries.DeadOrderly,
	"delay":                sends.Delay,
	"filter-sql":           filters.SQL,
	"filter-tags":          filters.Tags,
	"group-broadcast":      groups.Broadcast,
	"group-members":        groups.Members,
	"group-resume":         groups.Resume,
	"group-start":          groups.DefaultStart,
	"namespace":            retries.InNamespace,
	"pull":                 groups.Pull,
	"retry-concurrent":     retries.Concurrent,
	"retry-orderly":        retries.Orderly,
	"send-batch":           sends.Batch,
	"send-big":             sends.Big,
	"send-fields":          sends.Fields,
	"send-modes":           sends.Modes,
	"send-selector":        sends.Selector,
	"transaction-groups":   transactions.TwoGroups,
	"transaction-outcomes": transactions.Outcomes,
}

func main() {
	clients.NameServers = strings.Split(os.Args[1], ";")
	prefix := os.Args[2]
	titles := os.Args[3:]
	if len(titles) == 0 {
		titles = slices.Sorted(maps.Keys(checks))
	}
	clients.Must(rlog.SetOutputPath(filepath.Join(os.Getenv("HOME"), "logs", prefix+".log")))

	var lines []chan string
	for _, title := range titles {
		line := make(chan string, 1)
		lines = append(lines, line)
		go func() { line <- title + ": " + observe(checks[title], prefix+"-"+title) }()
	}
	for _, line := range lines {
		fmt.Println(<-line)
	}
}

func observe(check func(string) string, name string) (observed string) {
	defer func() {
		if failure := recover(); failure != nil {
			observed = fmt.Sprint("FAILED ", failure)
		}
	}()
	return strings.ReplaceAll(check(name), name, "NAME")
}
