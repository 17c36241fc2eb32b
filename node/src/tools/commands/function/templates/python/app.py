# A Python function. To build and deploy it:
#
#   pip install componentize-py
#   componentize-py --wit-path function.wit --world function componentize app --output NAME.wasm
#   aerodb function deploy NAME.wasm

import json

from componentize_py_types import Err, Ok
from wit_world import exports
from wit_world.imports.types import (
    Fields, IncomingBody, IncomingRequest, OutgoingBody, OutgoingResponse, ResponseOutparam,
)


class IncomingHandler(exports.IncomingHandler):
    def handle(self, request: IncomingRequest, response_out: ResponseOutparam) -> None:
        name = (read_json(request) or {}).get("name", "world")
        print("greeting", name)
        respond(response_out, 200, {"message": f"Hello, {name}!"})


def read_json(request: IncomingRequest):
    body = request.consume()
    parts = []
    with body.stream() as stream:
        while True:
            try:
                parts.append(stream.blocking_read(65536))
            except Err:  # End of stream.
                break
    IncomingBody.finish(body)
    return json.loads(b"".join(parts) or b"null")


def respond(response_out: ResponseOutparam, status: int, value) -> None:
    response = OutgoingResponse(Fields.from_list([("content-type", b"application/json")]))
    response.set_status_code(status)
    body = response.body()
    ResponseOutparam.set(response_out, Ok(response))
    data = json.dumps(value).encode()
    with body.write() as stream:
        for start in range(0, len(data), 4096):
            stream.blocking_write_and_flush(data[start:start + 4096])
    OutgoingBody.finish(body, None)
