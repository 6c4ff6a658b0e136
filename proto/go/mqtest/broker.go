// Package mqtest runs a throwaway broker for a test.
package mqtest

import (
	"bufio"
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"mq"
)

const (
	anyPort      = "127.0.0.1:0"
	startTimeout = time.Minute
)

var readyLine = regexp.MustCompile(`is ready: gRPC (127\.0\.0\.1:\d+)`)

// A Broker is an mqd process with free loopback ports and a temporary directory.
type Broker struct {
	// Address is the host and port of the gRPC API.
	Address string

	test        testing.TB
	directory   string
	environment []string
	process     *exec.Cmd
}

// Start runs the program named in the variable MQD, or mqd from the PATH, until the test ends. configs has broker settings,
// such as "groups.session_timeout", and may be nil.
func Start(test testing.TB, configs map[string]string) *Broker {
	test.Helper()
	b := &Broker{Address: anyPort, test: test, directory: test.TempDir()}

	// Inherited settings could make the broker join a real cluster, or write to a real object store.
	b.environment = slices.DeleteFunc(os.Environ(), func(variable string) bool { return strings.HasPrefix(variable, "MQ_") })
	// A test that panics, times out or is killed runs no cleanup, but its end of the broker's standard input is closed.
	b.environment = append(b.environment, "MQ_EXIT_WITH_STDIN=1")
	for key, value := range configs {
		b.environment = append(b.environment, "MQ__"+strings.ToUpper(strings.ReplaceAll(key, ".", "__"))+"="+value)
	}

	test.Cleanup(func() { b.stop(syscall.SIGKILL) })
	b.start()
	return b
}

// Client returns a client of the broker, which is closed when the test ends.
func (b *Broker) Client() *mq.Client {
	b.test.Helper()
	// These describe a real cluster. Setenv forbids parallel tests, so it is called only where needed.
	for _, name := range []string{"MQ_CA", "MQ_TOKEN", "MQ_USER"} {
		if os.Getenv(name) != "" {
			b.test.Setenv(name, "")
		}
	}

	client, err := mq.NewClient(mq.Config{Brokers: []string{b.Address}})
	if err != nil {
		b.test.Fatal(err)
	}
	b.test.Cleanup(func() {
		if err := client.Close(); err != nil {
			b.test.Error(err)
		}
	})
	return client
}

// Restart stops the broker cleanly, and starts it with the same data and address.
func (b *Broker) Restart() {
	b.test.Helper()
	b.stop(syscall.SIGTERM)
	b.start()
}

func (b *Broker) start() {
	b.test.Helper()
	logPath := filepath.Join(b.directory, "log")
	log, err := os.Create(logPath)
	if err != nil {
		b.test.Fatal(err)
	}
	defer log.Close()

	process := exec.Command(cmp.Or(os.Getenv("MQD"), "mqd"), "--data-dir", filepath.Join(b.directory, "data"),
		"--grpc-listen", b.Address, "--peer-listen", anyPort, "--admin-listen", anyPort)
	process.Env = b.environment
	process.Stderr = log
	output, err := process.StdoutPipe()
	if err == nil {
		_, err = process.StdinPipe() // process keeps the pipe open until Wait
	}
	if err == nil {
		err = process.Start()
	}
	if err != nil {
		b.test.Fatalf("%v; put mqd on the PATH, or its path in the variable MQD", err)
	}
	b.process = process

	giveUp := time.AfterFunc(startTimeout, func() { _ = process.Process.Kill() })
	defer giveUp.Stop()
	for lines := bufio.NewScanner(output); lines.Scan(); {
		if ready := readyLine.FindStringSubmatch(lines.Text()); ready != nil {
			b.Address = ready[1]
			return
		}
	}
	logged, _ := os.ReadFile(logPath)
	b.test.Fatalf("mqd has not become ready; its output:\n%s", logged)
}

func (b *Broker) stop(signal syscall.Signal) {
	if b.process != nil {
		_ = b.process.Process.Signal(signal)
		_ = b.process.Wait() // a killed process has an error status
		b.process = nil
	}
}
