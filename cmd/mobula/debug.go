package main

import "github.com/spf13/cobra"

const debugHelp = `Attach this terminal to a Python task that is paused at breakpoint(), or at an exception with
RAY_DEBUG_POST_MORTEM=1. TASK is the task's id or the start of it. If several tasks match, the
command asks which one you want. Ctrl-D detaches, and leaves the task paused.

With FILE, run a Python task that MOBULA_SAVE_FAILED_TASKS has saved under pdb. That needs no cluster.

The command uses the Python interpreter in MOBULA_PYTHON, or python3 by default.

  mobula debug --list
  mobula debug`

func newDebug() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "debug [TASK | FILE]",
		Short: "Debug a paused or saved Python task with pdb",
		Long:  debugHelp,
		Args:  cobra.MaximumNArgs(1),
	}
	address := cmd.Flags().String("address", "",
		"`address` of a node or gateway (default: $MOBULA_ADDRESS, or else this machine's node)")
	list := cmd.Flags().Bool("list", false, "list the paused tasks and exit")
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		// With -P, a file in the working directory cannot hide a module that pdb imports.
		command := []string{"-P", "-m", "mobula._debug_command", "--address=" + *address}
		if *list {
			command = append(command, "--list")
		}
		if len(args) > 0 {
			command = append(command, "--", args[0])
		}
		return execPython(command)
	}
	return cmd
}

func newRayDebug() *cobra.Command {
	cmd := newDebug()
	cmd.Flags().BoolP("verbose", "v", false, "has no effect: the list always has the ids of tasks and nodes")
	return cmd
}
