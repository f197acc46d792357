"""The service of examples/chat answers the `openai` client as transformers' own generation does.

The first run downloads the model.
"""

import importlib
from concurrent.futures import ThreadPoolExecutor

import pytest
from support.environments import PROJECT

import mobula
from mobula import serve

pytestmark = pytest.mark.timeout(900)

TOKENS = 16
QUESTIONS = ["What is the capital of France?", "Hi!", "Write the word for water in Chinese and in Russian, please."]


def said(*texts):
    return [{"role": ("user", "assistant")[turn % 2], "content": text} for turn, text in enumerate(texts)]


@pytest.fixture(scope="module")
def service():
    with pytest.MonkeyPatch.context() as patch:
        patch.syspath_prepend(PROJECT.parents[1] / "examples" / "chat")
        yield importlib.import_module("service")


@pytest.fixture(scope="module")
def engine(service):
    return importlib.import_module("engine").Engine(service.MODEL)


@pytest.fixture(scope="module")
def client(binary, service):
    import openai

    mobula.init(num_cpus=2)
    url = serve.start(http_options={"port": 0}).root_url
    serve.run(service.build({}))
    with openai.OpenAI(base_url=f"{url}/v1", api_key="unused", max_retries=0) as client:
        yield client
    mobula.shutdown()


@pytest.fixture(scope="module")
def ask(client, service):
    defaults = {"model": service.MODEL, "temperature": 0, "max_tokens": TOKENS}
    return lambda messages, **options: client.chat.completions.create(messages=messages, **{**defaults, **options})


def expected(engine, messages):
    """Returns the answer of transformers, which has neither a batch nor an earlier cache."""
    inputs = engine.tokenizer.apply_chat_template(messages, add_generation_prompt=True, return_tensors="pt")
    tokens = engine.model.generate(**inputs, do_sample=False, max_new_tokens=TOKENS)
    return engine.tokenizer.decode(tokens[0, inputs["input_ids"].shape[1] :], skip_special_tokens=True)


def test_a_stream_has_the_same_answer_as_a_whole_response(client, ask, service):
    assert [model.id for model in client.models.list()] == [service.MODEL]
    whole = ask(said(QUESTIONS[0]))
    *chunks, last = ask(said(QUESTIONS[0]), stream=True, stream_options={"include_usage": True})
    assert "Paris" in whole.choices[0].message.content
    assert "".join(chunk.choices[0].delta.content for chunk in chunks) == whole.choices[0].message.content
    assert [chunk.choices[0].finish_reason for chunk in chunks] == [None] * (len(chunks) - 1) + ["stop"]
    assert (last.usage, len(chunks)) == (whole.usage, whole.usage.completion_tokens)
    assert ask(said(QUESTIONS[0]), max_completion_tokens=1, temperature=1).choices[0].finish_reason == "length"


def test_prompts_of_different_lengths_share_a_batch_without_affecting_each_other(engine, ask):
    prompt = importlib.import_module("engine").Prompt
    wanted = [expected(engine, said(question)) for question in QUESTIONS]
    steps = list(engine.generate([prompt(engine.tokenize(said(question)), TOKENS, 0, "") for question in QUESTIONS]))
    assert [list(filter(None, answers))[-1].text for answers in zip(*steps, strict=True)] == wanted
    with ThreadPoolExecutor(len(QUESTIONS)) as threads:
        assert [reply.choices[0].message.content for reply in threads.map(ask, map(said, QUESTIONS))] == wanted


def test_the_next_turn_of_a_session_reuses_its_cache(engine, ask):
    session = {"extra_headers": {"X-Session-Id": "a"}}
    first = ask(said(QUESTIONS[0]), **session)
    conversation = said(QUESTIONS[0], first.choices[0].message.content, "And of Italy?")
    second, stranger = ask(conversation, **session), ask(conversation, extra_headers={"X-Session-Id": "b"})
    cached = [reply.usage.prompt_tokens_details.cached_tokens for reply in (first, second, stranger)]
    assert cached == [0, first.usage.prompt_tokens, 0]
    assert second.choices[0].message.content == stranger.choices[0].message.content == expected(engine, conversation)


def test_a_client_that_leaves_does_not_disturb_the_next(ask):
    with ask(said("Tell me a long story."), stream=True, max_tokens=1000) as stream:
        next(stream)
    assert "Paris" in ask(said(QUESTIONS[0])).choices[0].message.content


@pytest.mark.parametrize(
    ("text", "options", "status", "words"),
    [
        ("Hi!", {"model": "other"}, 404, "the only model"),
        ("Hi!", {"top_p": 0.5}, 400, "top_p"),
        ("word " * 3000, {"stream": True}, 400, "fewer than 2048 tokens"),
    ],
    ids=["model", "option", "length"],
)
def test_a_wrong_request_gets_an_error_of_the_api(ask, text, options, status, words):
    import openai

    with pytest.raises(openai.APIStatusError, match=words) as refusal:
        ask(said(text), **options)
    assert refusal.value.status_code == status
