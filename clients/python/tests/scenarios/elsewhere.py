"""The scenarios that a test of another suite shows: the test, what holds, and how that differs from Ray if it does."""

from __future__ import annotations

_PYTHON = "clients/python/tests/"
_ERRORS = _PYTHON + "conformance/test_errors.py::"
_GO = "tests/integration::"
_NODE = "nodemanager/service::"
_OWNERSHIP = "nodemanager/ownership::"
_COMMAND = "cmd/mobula::"

ELSEWHERE: dict[str, tuple[str, ...]] = {
    "T01": (_ERRORS + "test_every_return_of_a_failed_task_fails", "Every result of a task that raises has its error."),
    "T02": (
        _PYTHON + "conformance/test_get_wait.py::test_get_raises_the_first_failure_without_waiting_for_the_rest",
        "`get` of a failing and a slow task raises at once.",
    ),
    "T03": (_ERRORS + "test_missing_module_in_the_worker_is_an_error_not_a_hang", "Code that a worker cannot load is an error."),
    "T04": (_PYTHON + "conformance/test_deaths.py::test_a_worker_that_crashes", "A task without retries fails with its worker, and says so."),
    "T05": (_ERRORS + "test_a_result_that_cannot_be_pickled_is_an_error", "A failure after the task's own code has returned is reported."),
    "T09": (_GO + "TestEveryRefResolvesWhileWorkersAreKilled", "Every ref has its value or a proper error while workers are killed."),
    "T12": (_GO + "TestWhatNoNodeCanRunWaitsAndTheDriverIsTold", "The driver is warned of work that no node can run."),
    "T16": (_GO + "TestWorkerThatDoesNotStartSaysWhy", "The driver is told why a worker does not start."),
    "A01": (_GO + "TestFailedConstructorFailsTheActorAndEveryCall", "Every call reports the error of the constructor."),
    "A03": (_GO + "TestKilledActorFailsQueuedRunningAndLaterCalls", "Queued, running and later calls of a killed actor fail."),
    "A04": (_GO + "TestRestartedActorHasFreshState", "A restarted actor has fresh state, and restarts come to an end."),
    "A05": (_GO + "TestCallsWithRetriesSurviveARestartInOrder", "Calls with retries survive a restart, in their order."),
    "A13": ("controlplane/state::TestWhatHasEndedIsBounded", "Records of dead actors are removed.", "By their number, not their age."),
    "A19": (
        _PYTHON + "test_detached_values.py::test_what_an_actor_keeps_outlives_the_program_that_gave_it",
        "The refs that a detached actor keeps outlive their driver.",
    ),
    "O01": (_NODE + "TestAPutLivesUntilItsLastHoldIsDropped", "Holds are counted exactly."),
    "O02": (_NODE + "TestArgumentsAreHeldUntilTheirTaskIsDone", "An argument is held until its task is done."),
    "O09": (_OWNERSHIP + "TestContainerHoldsWhatItContainsToAnyDepth", "An object holds those whose refs it has, to any depth."),
    "O10": (_GO + "TestObjectsOutliveTheProcessThatMadeThem", "A returned ref resolves after its creator's death."),
    "O18": (_GO + "TestDeadNodeResolvesEveryRefAndTakesItsWorkersAlong", "A `get` fails when its node dies."),
    "R13": (_NODE + "TestALostResultOverTheLineageBudgetFailsAsEvicted", "A result whose lineage had no room has an error of its own."),
    "G12": ("tests/servers::TestMemberEndsWhenTheServersStayAway", "A node fails over in place, and ends in bounded time if no server returns."),
    "G20": ("controlplane/service::TestBadRequestsAreRefusedWithACode", "Malformed requests are refused, and the server stays up."),
    "N04": (_COMMAND + "TestNoWorkerOutlivesTheNode", "The workers of a killed node end."),
    "N05": (
        _GO + "TestPausedNodeIsDeclaredDeadAndStopsWhenItResumes",
        "The tasks of a node that falls silent run again, and it ends when it is back.",
    ),
    "M01": (
        _PYTHON + "test_out_of_memory.py::test_an_actor_that_is_ended_for_lack_of_memory_says_so_too",
        "An actor above the threshold of memory dies with an error that says so.",
    ),
    "M02": (_NODE + "TestAnOOMKilledTaskIsRetried", "Lack of memory has retries of its own."),
    "M03": ("nodemanager/oom::TestThePolicyChoosesTheRightVictim", "What may run again is ended first, and of equals the newest."),
    "M05": (_NODE + "TestNoWorkerIsKilledJustBelowTheThreshold", "Just below the threshold nothing dies."),
    "M06": (
        _NODE + "TestATaskWithUnlimitedRetriesThatNeverFitsFails",
        "A task with unlimited retries that always runs out of memory fails.",
        "After eight more runs, not at once.",
    ),
    "M07": (_PYTHON + "test_spilling.py::test_ten_times_the_store_is_put_read_and_passed_on", "Ten times the store is put and read back."),
    "M10": ("nodemanager/objectstore::TestPinnedAndMemoryOnlyObjectsAreNotSpilled", "What somebody reads is not moved to disk."),
    "M11": (_PYTHON + "test_spilling.py::test_a_place_that_values_cannot_go_to_is_refused", "A bad place for spilling is refused at the start."),
    "C03": (_GO + "TestCancellationsThatRaceResolveEveryRef", "Of racing cancellations, each ref has its value or is cancelled."),
    "S03": (
        _PYTHON + "conformance/test_generators.py::test_a_number_of_returns_takes_that_many_items",
        "A generator gives as many results as it is asked for.",
    ),
    "K01": (_COMMAND + "TestJoiningIsRefusedWithASentence", "Joining without the token, or with a wrong one, fails and names it."),
    "K02": (_COMMAND + "TestPlainTextIsAnsweredInPlainText", "A client without TLS is turned away."),
    "K03": ("agent/cluster::TestNodesOfOtherVersionsAreToldBoth", "A node with another protocol is told both versions."),
}
