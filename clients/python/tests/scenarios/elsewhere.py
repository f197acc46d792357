"""The scenarios that a test of another suite shows: the test, what holds, and how that differs from Ray if it does."""

from __future__ import annotations

_PYTHON = "clients/python/tests/"
_ERRORS = _PYTHON + "conformance/test_errors.py::"
_GO = "tests/integration::"
_OBJECTS = "nodemanager/node/objects::"
_REMOTE_OBJECTS = "nodemanager/cluster/remoteobjects::"
_WORKERS = "nodemanager/node/workers::"
_OWNERSHIP = "nodemanager/pure/ownership::"
_COMMAND = "cmd/mobula::"

ELSEWHERE: dict[str, tuple[str, ...]] = {
    "T01": (
        _ERRORS + "test_every_return_of_a_failed_task_fails",
        "If a task raises an exception, every one of its results has that error.",
    ),
    "T02": (
        _PYTHON + "conformance/test_get_wait.py::test_get_raises_the_first_failure_without_waiting_for_the_rest",
        "`get` of a failed task and a slow task raises without waiting for the slow one.",
    ),
    "T03": (
        _ERRORS + "test_missing_module_in_the_worker_is_an_error_not_a_hang",
        "If a worker cannot load a task's code, the task fails and does not hang.",
    ),
    "T04": (
        _PYTHON + "conformance/test_deaths.py::test_a_worker_that_crashes",
        "A task without retries fails if its worker crashes, and the error says so.",
    ),
    "T05": (
        _ERRORS + "test_a_result_that_cannot_be_pickled_is_an_error",
        "A failure after the task's own code has returned is reported.",
    ),
    "T09": (
        _GO + "TestEveryRefResolvesWhileWorkersAreKilled",
        "Every ref resolves to its value or to a typed error while workers are killed.",
    ),
    "T12": (
        _GO + "TestWhatNoNodeCanRunWaitsAndTheDriverIsTold",
        "The driver is warned about work that no node can run.",
    ),
    "T16": (_GO + "TestWorkerThatDoesNotStartSaysWhy", "The driver is told why a worker does not start."),
    "A01": (
        _GO + "TestFailedConstructorFailsTheActorAndEveryCall",
        "If the constructor fails, every call reports its error.",
    ),
    "A03": (
        _GO + "TestKilledActorFailsQueuedRunningAndLaterCalls",
        "Queued, running and later calls of a killed actor fail.",
    ),
    "A04": (
        _GO + "TestRestartedActorHasFreshState",
        "A restarted actor has fresh state, and it is not restarted more than `max_restarts` times.",
    ),
    "A05": (
        _GO + "TestCallsWithRetriesSurviveARestartInOrder",
        "Calls with retries survive a restart, in their order.",
    ),
    "A13": (
        "controlplane/state::TestWhatHasEndedIsBounded",
        "Records of dead actors are removed.",
        "Records are removed by their number, not by their age.",
    ),
    "A19": (
        _PYTHON + "calls/test_detached_values.py::test_what_an_actor_keeps_outlives_the_program_that_gave_it",
        "The refs that a detached actor keeps outlive their driver.",
    ),
    "O01": (_OBJECTS + "TestAPutLivesUntilItsLastHoldIsDropped", "Reference counts are exact."),
    "O02": (_OBJECTS + "TestArgumentsAreHeldUntilTheirTaskIsDone", "An argument is held until its task is done."),
    "O09": (
        _OWNERSHIP + "TestContainerHoldsWhatItContainsToAnyDepth",
        "An object keeps the objects that it refers to alive, to any depth.",
    ),
    "O10": (_GO + "TestObjectsOutliveTheProcessThatMadeThem", "A returned ref resolves after its creator's death."),
    "O18": (_GO + "TestDeadNodeResolvesEveryRefAndTakesItsWorkersAlong", "A `get` fails when its node dies."),
    "R13": (
        _REMOTE_OBJECTS + "TestALostResultOverTheLineageBudgetFailsAsEvicted",
        "If a lost result's lineage was evicted, its error says so.",
    ),
    "G12": (
        "tests/servers::TestMemberEndsWhenTheServersStayAway",
        "A node fails over to another server without restarting, and stops within a bounded time if no server returns.",
    ),
    "G20": (
        "controlplane/service::TestBadRequestsAreRefusedWithACode",
        "Malformed requests are refused, and the server stays up.",
    ),
    "N04": (_COMMAND + "TestNoWorkerOutlivesTheNode", "The workers of a killed node exit."),
    "N05": (
        _GO + "TestPausedNodeIsDeclaredDeadAndStopsWhenItResumes",
        "The tasks of a paused node are retried on other nodes, and the node stops when it resumes.",
    ),
    "M01": (
        _PYTHON + "workers/test_out_of_memory.py::test_an_actor_that_is_ended_for_lack_of_memory_says_so_too",
        "An actor that is killed above the memory threshold has an error that says so.",
    ),
    "M02": (
        _WORKERS + "TestAnOOMKilledTaskIsRetried",
        "A task that is killed for lack of memory has a separate retry budget.",
    ),
    "M03": (
        "nodemanager/pure/victim::TestTheRulesChooseTheRightVictim",
        "The memory monitor kills retriable work first, and among equals the newest.",
    ),
    "M05": (
        _WORKERS + "TestNoWorkerIsKilledJustBelowTheThreshold",
        "No worker is killed just below the memory threshold.",
    ),
    "M06": (
        _WORKERS + "TestATaskWithUnlimitedRetriesThatNeverFitsFails",
        "A task with unlimited retries that always runs out of memory fails.",
        "The task fails after eight retries, not at once.",
    ),
    "M07": (
        _PYTHON + "objects/test_spilling.py::test_ten_times_the_store_is_put_read_and_passed_on",
        "Values of ten times the store's size are put and read back.",
    ),
    "M10": (
        "nodemanager/system/objectstore::TestPinnedAndMemoryOnlyObjectsAreNotSpilled",
        "An object is not spilled while a process reads it.",
    ),
    "M11": (
        _PYTHON + "objects/test_spilling.py::test_a_place_that_values_cannot_go_to_is_refused",
        "An unusable spill directory is refused when the node starts.",
    ),
    "C03": (
        _GO + "TestCancellationsThatRaceResolveEveryRef",
        "If cancellations race with their tasks, each ref has its value or is cancelled.",
    ),
    "S03": (
        _PYTHON + "conformance/test_generators.py::test_a_number_of_returns_takes_that_many_items",
        "A generator with a fixed `num_returns` returns exactly that many results.",
    ),
    "K01": (
        _COMMAND + "TestJoiningIsRefusedWithASentence",
        "Joining without a token or with a wrong token fails, and the error mentions the token.",
    ),
    "K02": (_COMMAND + "TestPlainTextIsAnsweredInPlainText", "A client without TLS is refused."),
    "K03": (
        "agent/cluster::TestNodesOfOtherVersionsAreToldBoth",
        "A node with another protocol version is refused, and the error names both versions.",
    ),
}
