// The exports for shared memory and for the process as a whole.
#ifndef OSTRAKA_IO_PROCESS_EXPORTS_H
#define OSTRAKA_IO_PROCESS_EXPORTS_H

#include "exports/arguments.h"
#include "exports/environment.h"

namespace ostraka {

napi_value mapSharedMemory(const Arguments& args, Environment& environment);
napi_value unmapSharedMemory(const Arguments& args, Environment& environment);
napi_value beginCollection(const Arguments& args, Environment&);
napi_value trimMemory(const Arguments& args, Environment&);
napi_value measureLoop(const Arguments& args, Environment& environment);
napi_value loopFigures(const Arguments& args, Environment& environment);
napi_value detachBuffer(const Arguments& args, Environment& environment);
napi_value discardPages(const Arguments& args, Environment&);
napi_value alignPages(const Arguments& args, Environment&);
napi_value inGroupOf(const Arguments& args, Environment&);
napi_value raiseThreadPriority(const Arguments& args, Environment&);
napi_value restoreThreadPriority(const Arguments& args, Environment&);
napi_value exitAtOnce(const Arguments& args, Environment&);
napi_value kernelTime(const Arguments& args, Environment&);
napi_value utcOffset(const Arguments& args, Environment&);
napi_value isTmpfsDirectory(const Arguments& args, Environment&);
napi_value becomeIoFlusher(const Arguments& args, Environment&);
napi_value sendDatagramTo(const Arguments& args, Environment&);
napi_value execProgram(const Arguments& args, Environment&);
napi_value newMemoryFile(const Arguments& args, Environment&);
napi_value dumpNoCore(const Arguments& args, Environment&);

}  // namespace ostraka

#endif
