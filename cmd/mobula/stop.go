package main

import (
	"cmp"
	"context"
	"encoding/hex"
	"fmt"
	"os"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mobula-dev/mobula/agent"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

const stopHelp = `Stop a job. Its tasks and actors stop, except for its detached actors. The driver's process is not
killed: its calls fail with a SessionClosed error that names you. JOB is the job's id, or the start
of it.

  mobula list jobs
  mobula stop 5be0c38e`

const cancelHelp = `Cancel a task and the tasks that it has submitted. The task is not retried, and its results become a
Cancelled error that names you. A running task is interrupted as if its program had cancelled it.

  mobula list tasks --state running
  mobula cancel 0c6e2a19b1f94d7700000000000000a3`

const killHelp = `Kill an actor. Its calls fail with an ActorDied error that names you. Without --restart, this also
deletes its saved state.

  mobula list actors
  mobula kill 0c6e2a19b1f94d770000000000000007`

func newStop() *cobra.Command {
	r := new(mobulav1.StopRequest)
	return stopCommand(&cobra.Command{Use: "stop JOB", Short: "Stop a job", Long: stopHelp}, "job",
		"Stopped", r, &r.JobId)
}

func newCancel() *cobra.Command {
	r := new(mobulav1.StopRequest)
	cmd := stopCommand(&cobra.Command{Use: "cancel TASK", Short: "Cancel a task", Long: cancelHelp}, "task",
		"Cancelled", r, &r.TaskId)
	cmd.Flags().BoolVar(&r.Force, "force", false, "kill the task's worker; not allowed for an actor call")
	return cmd
}

func newKill() *cobra.Command {
	r := new(mobulav1.StopRequest)
	cmd := stopCommand(&cobra.Command{Use: "kill ACTOR", Short: "Kill an actor", Long: killHelp}, "actor",
		"Killed", r, &r.ActorId)
	cmd.Flags().BoolVar(&r.AllowRestart, "restart", false, "let the actor restart if it has restarts left")
	return cmd
}

// stopCommand completes a command that sends r. Its argument is an id, which goes into the field of r to which id
// points.
func stopCommand(cmd *cobra.Command, noun, done string, r *mobulav1.StopRequest, id *[]byte) *cobra.Command {
	var t target
	var asJSON bool
	var job jobPrefix
	cmd.Args = func(_ *cobra.Command, args []string) (err error) {
		if len(args) != 1 || args[0] == "" {
			return fmt.Errorf("give the id of one %s", noun)
		}
		if id == &r.JobId {
			job, err = parseJobPrefix(noun, args[0])
		} else {
			*id, err = parseID(noun, args[0])
		}
		return err
	}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		r.Requester = requester(cmd.CommandPath())
		return t.ask(cmd, func(ctx context.Context, c *agent.Client) (err error) {
			if r.JobId, err = job.resolve(ctx, c); err != nil {
				return err
			}
			stopped, err := c.Stop(ctx, r)
			switch {
			case err != nil:
			case asJSON:
				err = writeJSON(cmd.OutOrStdout(), object{
					{noun + "_id", hex.EncodeToString(*id)}, {"name", stopped.GetName()},
				})
			default:
				_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s %s %x (%s).\n", done, noun, *id, clean(stopped.GetName()))
			}
			return err
		})
	}
	t.flags(cmd)
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

// parseID parses the id of a job, a worker, an actor or a task. An empty text gives an empty id.
func parseID(what, text string) ([]byte, error) {
	id, err := hex.DecodeString(text)
	if err != nil || len(id) != 0 && len(id) != idSize {
		return nil, fmt.Errorf("%s %q: want an id, %d hexadecimal digits", what, text, 2*idSize)
	}
	return id, nil
}

// requester names the user who runs a command, for the error of the affected program.
func requester(command string) string {
	name := cmp.Or(os.Getenv("USER"), os.Getenv("LOGNAME"), "uid-"+strconv.Itoa(os.Getuid()))
	host, _ := os.Hostname() // The name is only for people.
	return strings.ToValidUTF8(fmt.Sprintf("%s@%s (%s)", name, cmp.Or(host, "localhost"), command), "?")
}
